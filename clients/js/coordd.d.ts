// Types for module resolution that ignores the `exports` of package.json.

export * from './coordd.cjs'
