// The JavaScript version of observer.py.
//
//   node observer.mjs ADDRESSES ELECTION

import { connect } from '../../../../../clients/js/coordd.mjs'
import { login } from './login.mjs'

const [addresses, name] = process.argv.slice(2)
const client = connect(addresses, login)
try {
  for await (const leader of client.election(name).observe()) console.log(leader?.owner)
} catch (/** @type {any} */ err) {
  console.log(err.code)
}
await client.close()
