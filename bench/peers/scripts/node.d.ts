// The parts of Node that worker.cjs uses, so that tsc needs no @types/node.

declare const __dirname: string
declare const require: { (name: string): any, resolve(name: string): string }
declare const process: { stdin: object }
declare const Buffer: { from(text: string): { toString(encoding: 'base64'): string } }

declare module 'node:fs' { export function readFileSync(path: string, encoding: 'utf8'): string }
declare module 'node:http' {
  export class Agent { constructor(options: { keepAlive: boolean, ca?: string }) }
  export interface IncomingMessage {
    statusCode: number
    on(event: 'data' | 'error' | 'end', listener: (value: unknown) => void): void
  }
  export interface ClientRequest {
    on(event: 'close' | 'error', listener: (err?: Error) => void): void
    destroy(reason: Error): void
    end(body: string): void
  }
  export function request(
    url: string,
    options: { method: string, agent: Agent, headers: Record<string, string> },
    onResponse: (response: IncomingMessage) => void,
  ): ClientRequest
}
declare module 'node:https' { export * from 'node:http' }
declare module 'node:readline' {
  export function createInterface(options: { input: object }): AsyncIterableIterator<string>
}
