// Types for `import`. They are those of `require`.

export * from './otel.cjs'
