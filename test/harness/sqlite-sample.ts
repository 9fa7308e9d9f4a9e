/** A database with all that an export could get wrong, and a way to compare its copies. */
import { openDriver, quotedName } from '../../packages/sqlite/src/engine/driver.ts'

export const sampleSql = `
CREATE TABLE notes (\n\tslug TEXT PRIMARY KEY,\n\tbody TEXT);
CREATE VIRTUAL TABLE search USING fts5(body, content = notes);
CREATE TRIGGER indexing AFTER INSERT ON notes BEGIN
  INSERT INTO search (rowid, body) VALUES (new.rowid, new.body);
END;
INSERT INTO notes (rowid, slug, body) VALUES (5, 'z', 'first words'), (9, 'a', 'later words');
CREATE TABLE counted (id INTEGER PRIMARY KEY AUTOINCREMENT, a, b AS (a + 1), c AS (a * 2) STORED);
INSERT INTO counted (a) VALUES (1), (2), (3);
DELETE FROM counted WHERE a = 3;
CREATE TABLE "odd ""name"" (1)" ("select" PRIMARY KEY, parent REFERENCES counted) WITHOUT ROWID;
INSERT INTO "odd ""name"" (1)" VALUES ('key', 2);
CREATE TABLE "hidden" (_rowid_, "a)b");
INSERT INTO "hidden" (rowid, _rowid_) VALUES (-3, 'column');
CREATE TABLE samples (v);
CREATE INDEX by_value ON samples (v);
INSERT INTO samples VALUES (9223372036854775807), (-9223372036854775808), (9e999), (-9e999),
  (5e-324), (-2.2250738585072014e-308), (1.7976931348623157e308), (0.1), (1e16), (2.0), (-0.0),
  (NULL), (''), (x''), (x'00ff'), ('it''s'), (char(27, 9, 133, 160, 65279, 128512)),
  ('a' || char(13, 10) || '.quit' || char(10)), ('\\n' || char(10)), ('\\n\\012' || char(10)),
  ('\\' || char(13, 10) || 'n'), ('a' || char(0) || 'b'), (CAST(x'61ff' AS TEXT));
CREATE VIEW latest AS SELECT max(id) FROM counted;
PRAGMA user_version = 7`

/** Returns the definitions, and the bytes and types of all values, except in full-text indexes. */
export function contentOf(path: string): Record<string, unknown> {
  const file = openDriver(path)
  try {
    const all = (sql: string, ...values: string[]) => file.prepare(sql).all(...values)
    const content: Record<string, unknown> = {
      integrity: all('PRAGMA integrity_check'),
      version: all('PRAGMA user_version'),
      // A dump must end a last comment with a line feed, which an index then keeps.
      schema: all('SELECT type, name, rtrim(sql, char(10)) FROM sqlite_schema ORDER BY name'),
    }
    if (all("SELECT 1 FROM sqlite_schema WHERE name = 'search'").length > 0) {
      content.found = all("SELECT rowid, body FROM search WHERE search MATCH 'later'")
    }
    const tables = `SELECT name, wr FROM pragma_table_list
      WHERE type = 'table' AND name NOT GLOB 'sqlite_*schema'`
    for (const [name, hasNoRowid] of all(tables)) {
      const columns = all('SELECT name FROM pragma_table_xinfo(?)', String(name)).flat()
      const values = columns.map(quotedName).map((one) => `${one}, hex(${one}), typeof(${one})`)
      const rowid = hasNoRowid ? 0 : 'oid'
      const query = `SELECT ${rowid}, ${values} FROM ${quotedName(name)} ORDER BY 1`
      content[`rows of ${name}`] = all(query)
    }
    return content
  } finally {
    file.close()
  }
}
