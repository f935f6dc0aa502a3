// The warning for a COORDD_NAMESPACE that differs from the client's namespace.
//
// `connect` never follows the variable: during a rolling deploy, old and new processes would then
// hold the same lock in different namespaces.

'use strict'

const { util: { inspect } } = require('./builtins.cjs').builtins
const { warn } = require('./errors.cjs')

const remedy = 'the client ignores the variable, and namespaces share no locks, jobs or ' +
  'sequences. Pass the same namespace to connect, use connectFromEnv, or unset the variable'

/**
 * Warns now, or after the first success if only the cluster knows the user's namespace.
 * @param {import('./context.cjs').Context} context @param {string | undefined} namespace
 */
function checkNamespace(context, namespace) {
  const variable = process.env.COORDD_NAMESPACE
  if (!variable) return
  /** @param {string} problem */
  const report = problem =>
    warn('COORDD_NAMESPACE', `COORDD_NAMESPACE is ${inspect(variable)}, but ${problem}; ${remedy}`)
  /** @param {string} inUse */
  const compare = inUse => {
    if (inUse !== variable) report(`the namespace in use is ${inspect(inUse)}`)
  }
  const { transport } = context
  if (namespace || !transport.hasLogin) {
    compare(namespace || 'default')
    return
  }
  transport.onSuccess = () => {
    transport.onSuccess = undefined
    const lookup = transport.request('GET', '/namespaces', {
      query: () => ({ limit: '1' }),
      matches: ({ current }) => typeof current === 'string',
    })
    context.track(lookup.then(
      ({ value }) => compare(value.current),
      err => report(`the lookup of the user's namespace failed: ${err.message}`)))
  }
}

module.exports = { checkNamespace }
