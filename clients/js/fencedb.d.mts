// Types for `import`. They are those of `require`, so that both name the same classes.

export * from './fencedb.cjs'
