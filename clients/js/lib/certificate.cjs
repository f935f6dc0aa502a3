// A client certificate whose files rotate while the program runs.

'use strict'

const { crypto, fs, path, tls } = require('./builtins.cjs').builtins
const { warn } = require('./errors.cjs')

/**
 * Returns an absolute path, because the program may change its directory.
 * @param {string} option @param {unknown} value
 */
function parsePath(option, value) {
  if (typeof value !== 'string' || !value || value.includes('-----BEGIN')) {
    // The message omits the value, which may be a private key.
    throw new TypeError(`invalid ${option}: must be the path of a PEM file`)
  }
  return path.resolve(value)
}

class ClientCertificate {
  #ca
  #certPath
  #keyPath
  /** @type {{ cert: Buffer, key: Buffer, context: object }} */
  #loaded
  #reported = ''

  /** @param {string | Buffer | undefined} ca @param {unknown} cert @param {unknown} key */
  constructor(ca, cert, key) {
    this.#ca = ca || undefined
    this.#certPath = parsePath('cert', cert)
    this.#keyPath = parsePath('key', key ?? cert)
    this.#loaded = this.#load()
  }

  /**
   * Rereads the files. A rotation replaces one file at a time, so unusable files yield the previous
   * context and the reason.
   * @returns {{ context: object, problem: string }}
   */
  reload() {
    let problem = ''
    try {
      this.#loaded = this.#load()
    } catch (/** @type {any} */ err) {
      problem = err.message
    }
    if (problem && problem !== this.#reported) {
      warn('COORDD_CERTIFICATE', `using the previous client certificate: ${problem}`)
    }
    this.#reported = problem
    return { context: this.#loaded.context, problem }
  }

  #load() {
    const cert = fs.readFileSync(this.#certPath)
    const key = fs.readFileSync(this.#keyPath)
    // A new context costs more than a handshake.
    if (this.#loaded?.cert.equals(cert) && this.#loaded.key.equals(key)) return this.#loaded
    try {
      // createSecureContext accepts a key of another algorithm, and then sends no certificate.
      if (!new crypto.X509Certificate(cert).checkPrivateKey(crypto.createPrivateKey(key))) {
        throw new Error('the key belongs to another certificate')
      }
      return { cert, key, context: tls.createSecureContext({ ca: this.#ca, cert, key }) }
    } catch (/** @type {any} */ cause) {
      throw new TypeError(`invalid cert ${this.#certPath} or key ${this.#keyPath}: must be a PEM ` +
        `certificate and its unencrypted key: ${cause.message}`, { cause })
    }
  }
}

module.exports.ClientCertificate = ClientCertificate
