/**
 * OpenTelemetry spans and histograms for waits, holds and jobs. It needs `@opentelemetry/api`.
 *
 *     import { connectFromEnv } from 'coordd'
 *     import { hook } from 'coordd/otel'
 *     const c = connectFromEnv({ hook: hook() })
 */

import type { MeterProvider, TracerProvider } from '@opentelemetry/api'
import type { HookEvent } from './coordd.cjs'

/**
 * Returns a hook that records each event as a child of the caller's span, and in a histogram.
 * The defaults are the global providers, also if the program registers them later.
 */
export function hook(options?: {
  tracerProvider?: TracerProvider | undefined
  meterProvider?: MeterProvider | undefined
}): (event: HookEvent) => void
