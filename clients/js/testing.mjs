// Entry point of coordd/testing for `import`. It shares its node with testing.cjs.

export { startNode, testNamespace } from './testing.cjs'
