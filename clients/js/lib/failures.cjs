// The failed attempts of one request, and the error that reports them.

'use strict'

const { OtherCluster } = require('./cluster.cjs')
const { wrongService } = require('./endpoint.cjs')
const { CoorddError, NoLeader, classify } = require('./errors.cjs')

/** @typedef {import('./endpoint.cjs').Endpoint} Endpoint */

class Failures {
  #endpoints
  /** @type {Map<Endpoint, CoorddError>} the latest failure at each endpoint */
  #latest = new Map()
  /** @type {Map<string, string>} the latest cause at each address of each endpoint */
  #causes = new Map()
  /** @type {CoorddError | undefined} the latest failure at an address that may belong to a node */
  #relevant
  /** @type {CoorddError | undefined} of the latest attempt that may have been executed */
  #uncertain

  /** @param {Endpoint[]} endpoints */
  constructor(endpoints) { this.#endpoints = endpoints }

  /**
   * @param {Endpoint} endpoint @param {string} address to which the endpoint's name led, if any
   * @param {CoorddError} err @param {boolean} uncertain the attempt may have been executed
   */
  add(endpoint, address, err, uncertain) {
    const { origin } = endpoint
    const { message } = err
    const place = address ? `${origin} (${address})` : origin
    this.#causes.set(place,
      message.includes(origin) ? message.replace(origin, place) : `${place}: ${message}`)
    this.#latest.set(endpoint, err)
    if (wrongService(err)) return
    this.#relevant = err
    if (uncertain) this.#uncertain = err
  }

  /** @param {(err: CoorddError) => unknown} test */
  #everywhere(test) {
    return this.#latest.size === this.#endpoints.length && [...this.#latest.values()].every(test)
  }

  /** Whether no address leads to coordd. */
  get allWrong() { return this.#everywhere(wrongService) }

  /** Whether all addresses belong to other clusters, and not to the same one. */
  get severalClusters() {
    if (!this.#everywhere(err => err.cause instanceof OtherCluster)) return false
    const causes = [...this.#latest.values()].map(err => /** @type {OtherCluster} */ (err.cause))
    return causes.some(({ reported }) => reported !== causes[0].reported)
  }

  /** Whether the latest result is a rejection by a cluster that is running. */
  get busy() {
    const cause = classify(this.#relevant)
    return cause === 'busy' || cause === 'throttled'
  }

  /** @param {CoorddError} err @returns {string} names the cause at every address */
  describe(err) {
    return this.#causes.size > 1 ? [...this.#causes.values()].join('; ') : err.message
  }

  /**
   * Returns the error of a request that has used up its time.
   * @param {CoorddError} last @param {boolean} repeatable a late execution is harmless
   */
  error(last, repeatable) {
    if (!this.#relevant || this.allWrong) {
      const fields = { code: 'TIMEOUT', retryable: true, cause: last.cause }
      return new NoLeader(this.describe(last), fields)
    }
    // A rejection by the last node must not hide that an earlier attempt may have succeeded.
    const uncertain = this.busy && repeatable ? undefined : this.#uncertain
    const err = uncertain ?? this.#relevant
    const ErrorClass = err instanceof NoLeader ? NoLeader : CoorddError
    return new ErrorClass(this.describe(this.#relevant), err)
  }
}

module.exports.Failures = Failures
