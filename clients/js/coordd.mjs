// Entry point for `import`. It shares all classes and state with coordd.cjs.

import asyncHooks from 'node:async_hooks'
import crypto from 'node:crypto'
import dns from 'node:dns'
import events from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'
import perfHooks from 'node:perf_hooks'
import timers from 'node:timers'
import tls from 'node:tls'
import util from 'node:util'
import vm from 'node:vm'
import loader from './lib/loader.cjs'

const api = loader.load({
  asyncHooks, crypto, dns, events, fs, net, os, path, perfHooks, timers, tls, util, vm,
})

export const {
  connect, connectFromEnv, CoorddError, Denied, Locked, LockLost, NoLeader, WaitTimeout,
} = api

// Not part of the documented API: exported for the table of cases in clients/testdata.
export const { Clocks, Lease, milliseconds } = api
