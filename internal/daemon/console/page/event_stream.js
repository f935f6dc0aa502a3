// Server-sent events, read with fetch because EventSource cannot send credentials in a header.

import { address, reached } from './api.js'
import { authorization } from './credentials.js'

const silence = 40_000 // milliseconds; a live stream sends at least a comment in this time

/**
 * follow calls event for each event until signal aborts, and live when the stream opens or breaks.
 * A broken stream resumes from its last event. follow stops if the node rejects the stream
 * permanently.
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
        if (!last) event() // events before the stream opened are unknown
        for await (const line of lines(response.body)) {
          clearTimeout(timer)
          timer = setTimeout(stop, silence)
          wait = 250
          if (line.startsWith('id:')) last = line.slice(3).trim()
          if (line.startsWith('event:')) event()
        }
      }
    } catch { /* reconnect */ } finally {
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
