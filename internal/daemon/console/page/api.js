// Requests to the API of the node that served the page.

import { authorization } from './credentials.js'

/** APIError is an error response. Its code is "CUT_OFF" if the node is unreachable. */
export class APIError extends Error {
  /**
   * @param {string} code @param {string} message @param {number} status of HTTP; 0: none
   * @param {string} reason distinguishes errors with the same code
   */
  constructor(code, message, status, reason = '') {
    super(message)
    this.code = code
    this.status = status
    this.reason = reason
  }
}

/** reach tracks whether the node is reachable, and calls changed when that changes. */
export const reach = {
  /** cluster is the ID in the latest response that had one. */
  cluster: '',
  /** @type {Date | null} */
  lost: null,
  changed: () => {},
}

/**
 * reached records whether a request got a response.
 * @param {boolean} ok
 */
export function reached(ok) {
  if (ok === (reach.lost === null)) return
  reach.lost = ok ? null : new Date()
  reach.changed()
}

/**
 * address returns a URL relative to the page, which a proxy may serve under a path prefix.
 * @param {string} path @param {Record<string, string | number>} [params]
 */
export const address = (path, params = {}) => `api/v1${path}?${new URLSearchParams(Object.entries(params).flatMap(([k, v]) => v === '' ? [] : [[k, String(v)]]))}`.replace(/\?$/, '')

/**
 * request sends a GET by default, or a POST if there is a body.
 * @param {string} path below /api/v1
 * @param {Record<string, string | number>} [params] those that are "" are left out
 * @param {{method?: string, body?: object, signal?: AbortSignal, timeout?: number, credentials?: Record<string, string>}} options
 * @returns {Promise<any>}
 */
export async function request(path, params, { method, body, signal, timeout = 15_000, credentials = authorization() } = {}) {
  const limit = new AbortController()
  const stop = () => limit.abort()
  signal?.addEventListener('abort', stop)
  const timer = setTimeout(stop, timeout)
  try {
    const response = await fetch(address(path, params), {
      method: method ?? (body ? 'POST' : 'GET'), body: body && JSON.stringify(body), signal: limit.signal,
      headers: { ...credentials, ...body && { 'Content-Type': 'application/json' } },
    })
    const text = await response.text()
    if (fromProxy(response)) throw new Error(`HTTP status ${response.status}`)
    reached(true)
    reach.cluster = response.headers.get('Coordd-Cluster') ?? reach.cluster
    if (!response.ok) throw parseError(response.status, text)
    return JSON.parse(text)
  } catch (err) {
    if (err instanceof APIError || signal?.aborted) throw err
    reached(false)
    throw new APIError('CUT_OFF', 'this node is unreachable', 0)
  } finally {
    clearTimeout(timer)
    signal?.removeEventListener('abort', stop)
  }
}

/**
 * fromProxy reports whether a response is the error page of a proxy that cannot reach the node.
 * @param {Response} response
 */
const fromProxy = response => response.status >= 502 && response.status <= 504 && !response.headers.get('Content-Type')?.startsWith('application/json')

/**
 * parseError reads an error object.
 * @param {number} status @param {string} text
 */
export function parseError(status, text) {
  try {
    const { code, message, details } = JSON.parse(text).error
    return new APIError(code, message, status, details?.reason ?? legacyReason(message))
  } catch {
    return new APIError('INTERNAL', text.trim() || `HTTP status ${status}`, status)
  }
}

/** notReady returns the node's failed readiness checks; none if it is ready or unreachable. */
export async function notReady() {
  const limit = new AbortController()
  setTimeout(() => limit.abort(), 3000)
  try {
    const text = await (await fetch('readyz?verbose', { signal: limit.signal })).text()
    return [...text.matchAll(/^\[-\](\S+) failed: (.*)$/gm)].map(([, check, why]) => `${check}: ${why}`)
  } catch {
    return []
  }
}

/**
 * legacyReason derives the reason from a message of release 0.3.0, which sends none. During an
 * upgrade, a load balancer can route the page's requests to such a node.
 * @param {string} message
 */
function legacyReason(message = '') {
  if (message.includes('does not support substring search')) return 'leader_too_old'
  return message.includes('--http-origins') ? 'origin_not_allowed' : ''
}
