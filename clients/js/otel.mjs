// Entry point of coordd/otel for `import`.

import { context, metrics, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import './coordd.mjs' // loads the built-in modules that the library uses
import otel from './lib/otel.cjs'

/** @type {typeof import('./otel.cjs').hook} */
export const hook = options =>
  otel.createHook({ context, metrics, SpanKind, SpanStatusCode, trace }, options)
