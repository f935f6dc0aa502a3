// The latest results of a client's operations. They show the operations in a local queue whether
// they wait for a backlog or for the end of an outage.

'use strict'

const { monotonic } = require('./clock.cjs')

/**
 * @typedef {object} Failure
 * @property {import('./endpoint.cjs').Endpoint} endpoint
 * @property {string} address
 * @property {import('./errors.cjs').CoorddError} err
 */

class Health {
  /** When the cluster last served an operation. */
  respondedAt = -Infinity
  /** When a node last rejected an operation, or kept it waiting. */
  reachedAt = -Infinity
  /** @type {Failure | undefined} the latest one since `respondedAt` */
  failure

  /** @param {number} [time] */
  onResponse(time = monotonic()) {
    this.respondedAt = time
    this.failure = undefined
  }
}

module.exports.Health = Health
