// Acquires and releases locks on peerbench's request. script.go describes the protocol.
'use strict'

const fs = require('node:fs')
const http = require('node:http')
const https = require('node:https')
const readline = require('node:readline')
const coordd = require('coordd')

// Another copy of the client could belong to another commit than the server.
if (!require.resolve('coordd').startsWith(`${__dirname}/`)) {
  throw new Error(`loaded ${require.resolve('coordd')} instead of the copy from build.sh`)
}

const retryLimitMs = 30_000
const retryBackoffMs = 10
const leaseSeconds = 3600

/**
 * @typedef {object} Setup
 * @property {string} system
 * @property {string | null} user
 * @property {string | null} password
 * @property {string | null} ca
 * @property {number} attempt_seconds
 * @property {{ lock: string, addresses: string[] }[]} callers
 */
/** @typedef {(name: string, tally: Tally) => Promise<void>} Pair */

/** The result of one run. */
class Tally {
  /** @type {number[]} */
  latencies = []
  /** @type {string[]} */
  errors = []
  violations = 0
  /** @type {Map<string, bigint>} */
  #fences = new Map()

  /**
   * Checks a grant. The caller must still hold the lock.
   * @param {string} lock
   * @param {bigint} fence
   */
  granted(lock, fence) {
    if (fence <= (this.#fences.get(lock) ?? 0n)) this.violations++
    this.#fences.set(lock, fence)
  }
}

/**
 * Connects a minimal client of etcd's JSON gateway, with one lease that needs no renewal.
 * @param {Setup} setup
 * @param {string[]} addresses
 * @returns {Promise<Pair>}
 */
async function connectGateway(setup, addresses) {
  const protocol = setup.ca ? https : http
  const ca = setup.ca ? fs.readFileSync(setup.ca, 'utf8') : undefined
  const agent = new protocol.Agent({ keepAlive: true, ca })
  const timeout = setup.attempt_seconds * 1000
  /** @type {Record<string, string>} */
  const headers = {}
  let current = 0

  /** @type {(path: string, body: object) => Promise<string>} */
  const attempt = (path, body) => new Promise((resolve, reject) => {
    const url = `${addresses[current % addresses.length]}/v3/${path}`
    const request = protocol.request(url, { method: 'POST', agent, headers }, response => {
      let text = ''
      response.on('data', chunk => { text += chunk })
      response.on('error', reject)
      response.on('end', () => {
        if (response.statusCode === 200) resolve(text)
        else reject(new Error(`${path} returned ${response.statusCode}: ${text}`))
      })
    })
    if (timeout) {
      const timer = setTimeout(() => request.destroy(new Error(`${path} timed out`)), timeout)
      request.on('close', () => clearTimeout(timer))
    }
    request.on('error', reject)
    request.end(JSON.stringify(body))
  })

  /**
   * Sends a request. With a timeout per attempt, retries at the next node.
   * @type {(path: string, body: object) => Promise<any>}
   */
  const post = async (path, body) => {
    const end = performance.now() + retryLimitMs
    for (;; current++) {
      try {
        return JSON.parse(await attempt(path, body))
      } catch (err) {
        if (!timeout || performance.now() > end) throw err
      }
      await new Promise(resolve => setTimeout(resolve, retryBackoffMs))
    }
  }

  if (setup.user) {
    const login = await post('auth/authenticate', { name: setup.user, password: setup.password })
    headers.Authorization = login.token
  }
  const lease = await post('lease/grant', { TTL: leaseSeconds })
  return async (name, tally) => {
    const key = Buffer.from(`/lock/${name}`).toString('base64')
    const grant = await post('lock/lock', { name: key, lease: lease.ID })
    tally.granted(name, BigInt(grant.header.revision))
    await post('lock/unlock', { key: grant.key })
  }
}

/**
 * Returns each caller's operation. Callers with the same addresses share a client.
 * @param {Setup} setup
 * @returns {Pair[]}
 */
function connectCoordd(setup) {
  const options = {
    user: setup.user ?? undefined, password: setup.password ?? undefined, ca: setup.ca ?? undefined,
  }
  /** @type {Map<string, coordd.Client>} */
  const clients = new Map()
  return setup.callers.map(({ addresses }) => {
    const client = clients.get(addresses.join()) ?? coordd.connect(addresses, options)
    clients.set(addresses.join(), client)
    return (name, tally) => client.withLock(name, (_, lock) => tally.granted(name, lock.fence))
  })
}

/**
 * @param {Pair} pair
 * @param {string} name
 * @param {number} end
 * @param {Tally} tally
 */
async function runCaller(pair, name, end, tally) {
  try {
    do {
      const began = performance.now()
      await pair(name, tally)
      tally.latencies.push((performance.now() - began) / 1000)
    } while (performance.now() < end)
  } catch (err) {
    tally.errors.push(String(err))
  }
}

async function main() {
  const lines = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]()
  /** @type {Setup} */
  const setup = JSON.parse((await lines.next()).value)
  const pairs = setup.system === 'etcd'
    ? await Promise.all(setup.callers.map(caller => connectGateway(setup, caller.addresses)))
    : connectCoordd(setup)
  for await (const line of lines) {
    /** @type {{ prefix: string, seconds: number }} */
    const run = JSON.parse(line)
    const tally = new Tally()
    const end = performance.now() + run.seconds * 1000
    await Promise.all(
      setup.callers.map((caller, i) => runCaller(pairs[i], run.prefix + caller.lock, end, tally)))
    console.log(JSON.stringify(tally))
  }
}

main()
