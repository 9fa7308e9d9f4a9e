/** The server of the course project: Raft over UDP, with a log file and a console. */
export {
  commandNameProblem,
  datagramBytesLeast,
  datagramBytesMost,
  defaultDatagramBytesMax,
} from './command-router.ts'
export { type ConsoleParts, consoleCommands, executeLine } from './console.ts'
export type { CourseOptions } from './course-server.ts'
export {
  CourseServer,
  defaultCourseOptions,
  filterWarnings,
  raftOptionsFor,
} from './course-server.ts'
export type { LineFile } from './log-file.ts'
export { LogFile, LogFileError } from './log-file.ts'
export type { ServerLine } from './server-list.ts'
export { fileNameFor, findServer, parseServerList } from './server-list.ts'
