// The parts of Node that the source uses, so that tsc needs no @types/node. Not published.

declare namespace NodeJS {
  interface Timeout { ref(): void, unref(): void }
  type Signals = 'SIGINT' | 'SIGTERM' | 'SIGHUP' | 'SIGBREAK' | 'SIGQUIT' | 'SIGUSR2'
}
declare const process: {
  argv: string[]
  env: Record<string, string | undefined>
  pid: number
  exitCode?: number
  on(event: string, listener: (...args: any[]) => void): void
  once(event: string, listener: (...args: any[]) => void): void
  off(event: string, listener: (...args: any[]) => void): void
  prependListener(event: string, listener: (...args: any[]) => void): void
  listeners(event: string): Function[]
  kill(pid: number, signal: NodeJS.Signals): void
  exit(code: number): never
  nextTick(callback: () => void): void
  emitWarning(message: string, options: { type: string, code: string }): void
}
interface Buffer extends Uint8Array {
  equals(other: Uint8Array): boolean
  toString(encoding?: 'base64' | 'base64url' | 'hex' | 'latin1' | 'utf8', start?: number, end?: number): string
}
declare const Buffer: {
  from(data: string | Uint8Array, encoding?: 'base64' | 'latin1'): Buffer
  allocUnsafe(size: number): Buffer
  byteLength(text: string): number
}
declare class URL {
  constructor(text: string)
  protocol: string
  username: string
  password: string
  host: string
  hostname: string
  port: string
  origin: string
  pathname: string
  search: string
  hash: string
}
declare class URLSearchParams { constructor(from: Record<string, string>) }
interface AbortSignal {
  readonly aborted: boolean
  readonly reason: any
  throwIfAborted(): void
  addEventListener(event: 'abort', listener: () => void): void
  removeEventListener(event: 'abort', listener: () => void): void
}
declare const AbortSignal: { prototype: AbortSignal, new (): AbortSignal }
declare class AbortController {
  readonly signal: AbortSignal
  abort(reason?: unknown): void
}

declare module 'node:async_hooks' {
  export class AsyncResource {
    constructor(type: string)
    runInAsyncScope(callback: () => void): void
  }
}
declare module 'node:child_process' {
  export function spawn(command: string, args: string[], options: object): {
    pid?: number
    stdio?: { unref(): void }[]
    on(event: 'error', listener: (err: Error) => void): void
    on(event: 'exit', listener: (status: number | null, signal: string | null) => void): void
    kill(signal: string): void
    ref(): void
    unref(): void
  }
}
declare module 'node:crypto' {
  export function createHash(algorithm: string):
    { update(text: string): { digest(encoding: 'hex'): string } }
  export function createPrivateKey(key: Buffer): object
  export class X509Certificate {
    constructor(cert: Buffer)
    checkPrivateKey(key: object): boolean
  }
  export function randomBytes(size: number): Buffer
  export function randomUUID(): string
}
declare module 'node:dns' {
  export function lookup(
    host: string,
    options: { all: true },
    callback: (err: Error | null, found: { address: string, family: number }[]) => void): void
}
declare module 'node:events' {
  export function setMaxListeners(n: number, target: AbortSignal): void
}
declare module 'node:fs' {
  export function closeSync(fd: number): void
  export function mkdtempSync(prefix: string): string
  export function openSync(path: string, flags: string): number
  export function readFileSync(path: string): Buffer
  export function rmSync(path: string, options: object): void
}
declare module 'node:net' {
  export interface Socket {
    remoteAddress?: string
    on(event: 'close' | 'connect' | 'end' | 'secureConnect', listener: () => void): void
    on(event: 'data' | 'session', listener: (data: Buffer) => void): void
    on(event: 'error', listener: (err: Error) => void): void
    setNoDelay(enable: boolean): void
    setKeepAlive(enable: boolean, delay: number): void
    write(text: string): void
    ref(): void
    unref(): void
    destroy(): void
  }
  export function connect(
    options: { host: string, port: number, lookup: Function, onread: object }): Socket
  export function isIP(host: string): number
}
declare module 'node:os' {
  export const constants: { signals: Record<string, number> }
  export function hostname(): string
  export function tmpdir(): string
}
declare module 'node:path' {
  export function basename(path: string): string
  export function join(...paths: string[]): string
  export function resolve(path: string): string
}
declare module 'node:perf_hooks' { export const performance: { now(): number } }
declare module 'node:timers' {
  export function setImmediate(callback: () => void): void
  export function setInterval(callback: () => void, ms: number): NodeJS.Timeout
  export function setTimeout(callback: () => void, ms: number): NodeJS.Timeout
  export function clearTimeout(timer: NodeJS.Timeout | undefined): void
}
declare module 'node:tls' {
  export function createSecureContext(
    options: { ca?: string | Buffer, cert?: Buffer, key?: Buffer }): object
  export function connect(options: {
    host: string
    port: number
    lookup: Function
    onread: object
    servername?: string
    secureContext: object
    session?: Buffer
  }): import('node:net').Socket
}
declare module 'node:util' {
  export const inspect: {
    (value: unknown, options?: { depth: number }): string
    readonly custom: unique symbol
  }
  export const types: { isUint8Array(value: unknown): value is Uint8Array }
}
declare module 'node:vm' { export function runInNewContext(code: string): any }
