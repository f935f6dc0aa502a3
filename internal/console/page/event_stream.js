// Server-sent events, read with fetch: EventSource can't say who asks.

import { address, reached } from './api.js'
import { authorization } from './credentials.js'

const silence = 40_000 // milliseconds: of a stream that is alive at least a comment would have come

/**
 * follow calls event for each event of a stream until signal ends it, and live when the stream begins and when it breaks. A broken one goes
 * on where it was. It ends by itself when the node refuses it for good.
 * @param {string} path
 * @param {Record<string, string>} params
 * @param {() => void} event
 * @param {(is: boolean) => void} live
 * @param {AbortSignal} signal
 */
export async function follow(path, params, event, live, signal) {
  let last = ''
  for (let wait = 500; !signal.aborted; wait = Math.min(2 * wait, 8000)) {
    const attempt = new AbortController()
    const stop = () => attempt.abort()
    signal.addEventListener('abort', stop)
    let timer = setTimeout(stop, silence)
    try {
      const response = await fetch(address(path, params), { signal: attempt.signal, headers: { ...authorization(), ...last && { 'Last-Event-ID': last } } })
      if (response.status < 500) reached(true) // a proxy may have sent any other status
      if (response.status >= 400 && response.status < 500 && response.status !== 429) return
      if (response.ok && response.body) {
        live(true)
        if (!last) event() // what happened before the stream began is not known
        for await (const line of lines(response.body)) {
          clearTimeout(timer)
          timer = setTimeout(stop, silence)
          wait = 250
          if (line.startsWith('id:')) last = line.slice(3).trim()
          if (line.startsWith('event:')) event()
        }
      }
    } catch { /* it broke: again */ } finally {
      clearTimeout(timer)
      signal.removeEventListener('abort', stop)
      attempt.abort()
      live(false)
    }
    if (!signal.aborted) await new Promise(resolve => setTimeout(resolve, wait * (0.75 + Math.random() / 2)))
  }
}

/**
 * lines reads a body line by line.
 * @param {ReadableStream<Uint8Array>} body
 */
async function* lines(body) {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader()
  for (let rest = ''; ;) {
    const { value, done } = await reader.read()
    if (done) return
    const all = (rest + value).split('\n')
    rest = all.pop() ?? ''
    yield* all
  }
}
