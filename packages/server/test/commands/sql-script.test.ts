/** How the SQL shell decodes a script, and finds its statements and their lines. */
import { Readable } from 'node:stream'
import { expect, test } from 'vitest'
import { checkSpaces, readScript } from '../../src/commands/sql-script.ts'

async function read(bytes: Buffer, chunkBytes = 65_536): Promise<[number, string][]> {
  const chunks = []
  for (let at = 0; at < bytes.length; at += chunkBytes) {
    chunks.push(bytes.subarray(at, at + chunkBytes))
  }
  const found: [number, string][] = []
  for await (const { line, sql } of readScript(Readable.from(chunks)))
    found.push([line, sql.trim()])
  return found
}

const script = `-- SELECT 1;
SELECT 1; /* ;
.no command */ SELECT 'Müller 😀;
.5\u00a0\u2028';;
  .import it's.db
CREATE TRIGGER t AFTER INSERT ON a BEGIN
  SELECT 2;
END;

SELECT 3`

const utf16 = (text: string) => Buffer.from(text, 'utf16le')

test.each([
  ['UTF-8', Buffer.from(script)],
  ['UTF-8 of Windows', Buffer.from(`\ufeff${script.replaceAll('\n', '\r\n')}\r\n`)],
  ['UTF-16 of PowerShell', utf16(`\ufeff${script.replaceAll('\n', '\r\n')}`)],
  ['big-endian UTF-16', utf16(`\ufeff${script}`).swap16()],
])('%s has the same statements and lines, in pieces of any size', async (_, bytes) => {
  for (const chunkBytes of [1, 3, 50, 1000]) {
    const found = await read(bytes, chunkBytes)
    expect(found.map(([line, sql]) => [line, sql.replaceAll('\r\n', '\n')])).toEqual([
      [2, 'SELECT 1'],
      [3, "SELECT 'Müller 😀;\n.5\u00a0\u2028'"],
      [5, ".import it's.db"],
      [6, 'CREATE TRIGGER t AFTER INSERT ON a BEGIN\n  SELECT 2;\nEND'],
      [10, 'SELECT 3'],
    ])
  }
})

test.each([
  [Buffer.from("SELECT 1;\r\n\r\nSELECT 'ü';\r\n", 'latin1'), 'line 3 is not valid UTF-8'],
  [utf16('\ufeffSELECT 1').subarray(0, -1), 'UTF-16 is damaged'],
  [utf16('SELECT 1'), 'UTF-16 without a byte order mark'],
  [Buffer.from('DELETE FROM t -- one\rWHERE id = 1;\r'), 'ends with CR alone'],
  [Buffer.from('fffe000053000000', 'hex'), 'UTF-32'],
  [Buffer.from('1f8b0800', 'hex'), 'not valid UTF-8'],
  [Buffer.from('SQLite format 3\0'), '.import FILE'],
])('input that is no script is refused (%#)', async (bytes, problem) => {
  await expect(read(bytes)).rejects.toThrow(problem)
})

test.each(["SELECT 'a\r\nb\r\r\n'", "SELECT '--\ra'", 'SELECT\r1'])(
  '%j stays as it is',
  async (sql) => {
    expect(await read(Buffer.from(`${sql};\r\n`))).toEqual([[1, sql]])
  },
)

test('a no-break space is refused only outside quotes and comments', () => {
  expect(() => checkSpaces('CREATE TABLE t (a\u00a0TEXT)')).toThrow('no-break space')
  checkSpaces(`SELECT '\u00a0' AS "\u00a0" -- \u00a0`)
})

test('a statement of many lines is returned whole, and the next one has its line', async () => {
  const insert = `INSERT INTO t VALUES\n${`('${'a;'.repeat(50)}'),\n`.repeat(30_000)}(1)`
  expect(await read(Buffer.from(`${insert};\nSELECT 1;`))).toEqual([
    [1, insert],
    [30_003, 'SELECT 1'],
  ])
})
