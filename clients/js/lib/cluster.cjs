// Keeps a client with one cluster. The Python client follows the same rules.
//
// A client belongs to the first cluster that responds, and skips the nodes of any other. It moves
// only if every address refuses connections or reports the same new cluster. Holds, waits and
// cached numbers refer to their Cluster, and end when the client leaves it.

'use strict'

const { CoorddError, warn } = require('./errors.cjs')

// An address may be a load balancer, so one report says little about the other nodes behind it.
const minReports = 12

// The formats of releases before 0.5.0, which cannot change.
const rejectionFormat = /this is (?:cluster )?([0-9a-f]{32})/
const tokenFormat = /^A[g-v][\w-]{64}$/ // format 2, which ends with the ID

/** The cause of the error of an attempt at a node of another cluster. */
class OtherCluster extends Error {
  /** @param {string} origin @param {string} reported @param {string} expected */
  constructor(origin, reported, expected) {
    super(`${origin} belongs to cluster ${reported}, not to ${expected}`)
    this.reported = reported
  }
}

/** A cluster, for as long as a client uses it. */
class Cluster {
  /** @type {Cluster | undefined} set when the client leaves */
  successor
  responses = 0

  /** @param {string} id empty until a node has reported it */
  constructor(id) { this.id = id }

  /**
   * Reports whether a node has reported this cluster, or is the first to report.
   * @param {string} reported
   */
  confirm(reported) {
    this.id ||= reported
    if (this.id === reported) this.responses++
    return this.id === reported
  }

  get replacement() { return `cluster ${this.id} was replaced by cluster ${this.successor?.id}` }

  leftError() {
    const message = `the call cannot continue: ${this.replacement}`
    return new CoorddError(message, { code: 'WRONG_CLUSTER' })
  }
}

/** The cluster of a client. */
class Binding {
  /** @type {Set<string>} */
  #skipped = new Set()
  current = new Cluster('')
  onMove = () => {}

  /** @param {Cluster} old @param {string} id */
  move(old, id) {
    if (old.successor) return
    this.current = old.successor = new Cluster(id)
    warn('COORDD_CLUSTER', `${old.replacement} at every reachable address; the client continues ` +
      'there, without its locks, waits and cached numbers')
    this.onMove()
  }

  /** @param {OtherCluster} err */
  reportSkipped({ message }) {
    if (this.#skipped.has(message)) return
    this.#skipped.add(message)
    warn('COORDD_CLUSTER', `skipping an address: ${message}; correct the address or the node`)
  }
}

/**
 * Consecutive attempts of one request, from the first report of a new cluster. The request visits
 * the addresses in turn, without a backoff, while the results agree.
 */
class Survey {
  #binding
  #first
  #responses
  #attempts = 0
  #reports = 0

  /** @param {Binding} binding @param {Cluster} cluster @param {OtherCluster} first */
  constructor(binding, cluster, first) {
    this.cluster = cluster
    this.#binding = binding
    this.#first = first
    this.#responses = cluster.responses
  }

  /**
   * Reports whether a failure agrees, and moves the client once the survey is complete.
   * @param {unknown} cause @param {number} addresses
   */
  add(cause, addresses) {
    const reported = cause instanceof OtherCluster && cause.reported === this.#first.reported
    const responded = this.cluster.responses !== this.#responses // also to another request
    if (responded || !(reported || isRefusal(cause))) return false
    this.#attempts++
    if (reported) this.#reports++
    if (this.#attempts >= addresses && this.#reports >= minReports) {
      this.#binding.move(this.cluster, this.#first.reported)
    }
    return true
  }

  abandon() { this.#binding.reportSkipped(this.#first) }
}

/**
 * A name refuses connections only if none of its hosts may still be running.
 * @param {any} cause
 */
function isRefusal(cause) {
  /** @type {unknown[]} */
  const codes = (cause?.errors ?? [cause]).map((/** @type {any} */ err) => err?.code)
  const mayRun = codes.includes('ETIMEDOUT') || codes.includes('EHOSTUNREACH')
  return codes.includes('ECONNREFUSED') && !mayRun
}

/**
 * Returns the cluster ID in the body of a response. Nodes before 0.5.0 send no header.
 * @param {any} document @returns {string} empty if the response has none
 */
function clusterInBody(document) {
  const { token, error, cluster } = document ?? {}
  if (tokenFormat.test(token)) return Buffer.from(token, 'base64').toString('hex').slice(-32)
  if (error?.code === 'WRONG_CLUSTER') return rejectionFormat.exec(error.message)?.[1] ?? ''
  return typeof cluster === 'string' ? cluster : ''
}

module.exports.Binding = Binding
module.exports.Cluster = Cluster
module.exports.OtherCluster = OtherCluster
module.exports.Survey = Survey
module.exports.clusterInBody = clusterInBody
