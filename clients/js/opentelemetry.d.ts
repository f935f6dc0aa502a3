// The parts of OpenTelemetry that the source uses, so that tsc needs no package. Not published.

declare module '@opentelemetry/api' {
  type Attributes = Record<string, string | number>
  type Context = object
  type HrTime = [number, number]
  interface Span {
    setStatus(status: { code: number, message: string }): void
    end(time: HrTime): void
  }
  interface SpanOptions { kind: number, startTime: HrTime, attributes: Attributes }
  interface TracerProvider {
    getTracer(name: string): { startSpan(name: string, options: SpanOptions, parent: object): Span }
  }
  interface Histogram { record(value: number, attributes: Attributes, context: object): void }
  interface MeterProvider {
    getMeter(name: string): { createHistogram(name: string, options: object): Histogram }
  }
  const context: { active(): Context }
  const metrics: { getMeterProvider(): MeterProvider }
  const trace: TracerProvider
  const SpanKind: { CLIENT: number, INTERNAL: number }
  const SpanStatusCode: { ERROR: number }
}
