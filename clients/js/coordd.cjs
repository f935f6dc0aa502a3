// Entry point for `require`. It shares all classes and state with coordd.mjs.

'use strict'

const api = require('./lib/loader.cjs').load({
  asyncHooks: require('node:async_hooks'),
  crypto: require('node:crypto'),
  dns: require('node:dns'),
  events: require('node:events'),
  fs: require('node:fs'),
  net: require('node:net'),
  os: require('node:os'),
  path: require('node:path'),
  perfHooks: require('node:perf_hooks'),
  timers: require('node:timers'),
  tls: require('node:tls'),
  util: require('node:util'),
  vm: require('node:vm'),
})

const {
  connect, connectFromEnv, CoorddError, Denied, Locked, LockLost, NoLeader, WaitTimeout,
} = api

module.exports = {
  connect, connectFromEnv, CoorddError, Denied, Locked, LockLost, NoLeader, WaitTimeout,
}
