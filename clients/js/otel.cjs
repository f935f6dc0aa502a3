// Entry point of coordd/otel for `require`.

'use strict'

const api = require('@opentelemetry/api')
require('./coordd.cjs') // loads the built-in modules that the library uses
const { createHook } = require('./lib/otel.cjs')

/** @type {typeof import('./otel.cjs').hook} */
const hook = options => createHook(api, options)

module.exports = { hook }
