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
  toString(encoding?: 'base64' | 'base64url' | 'hex' | 'utf8'): string
}
declare const Buffer: {
  from(data: string | Uint8Array, encoding?: 'base64'): Buffer
  byteLength(text: string): number
}
declare class URL {
  constructor(text: string)
  protocol: string
  username: string
  password: string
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

declare module 'node:crypto' { export function randomBytes(size: number): Buffer }
declare module 'node:events' {
  export function once(emitter: object, event: string): Promise<any[]>
  export function setMaxListeners(n: number, target: AbortSignal): void
}
declare module 'node:fs' { export function readFileSync(path: string): Buffer }
declare module 'node:http' {
  export interface Socket { connecting: boolean, destroy(): void, unref(): void }
  export class Agent {
    constructor(options: { keepAlive?: boolean, ca?: string | Buffer })
    freeSockets: Record<string, Socket[]>
    destroy(): void
  }
  export interface ClientRequest {
    socket: Socket | null
    reusedSocket: boolean
    on(event: 'error' | 'finish', listener: () => void): void
    on(event: 'socket', listener: (socket: Socket) => void): void
    destroy(reason?: Error): void
    end(body?: string): void
  }
  export interface IncomingMessage {
    socket: Socket | null
    on(event: 'close' | 'error', listener: () => void): void
    on(event: 'data', listener: (chunk: string) => void): void
    destroy(): void
  }
  export function request(options: {
    host: string
    port: string
    path: string
    method: string
    headers: Record<string, string>
    agent: Agent
  }): ClientRequest
}
declare module 'node:https' { export * from 'node:http' }
declare module 'node:os' {
  export const constants: { signals: Record<string, number> }
  export function hostname(): string
}
declare module 'node:path' { export function basename(path: string): string }
declare module 'node:perf_hooks' { export const performance: { now(): number } }
declare module 'node:timers' {
  export function setTimeout(callback: () => void, ms: number): NodeJS.Timeout
  export function clearTimeout(timer: NodeJS.Timeout | undefined): void
}
declare module 'node:util' {
  export const inspect: {
    (value: unknown, options?: { depth: number }): string
    readonly custom: unique symbol
  }
  export const types: { isUint8Array(value: unknown): value is Uint8Array }
}
declare module 'node:vm' { export function runInNewContext(code: string): any }
