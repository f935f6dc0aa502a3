// Checked by fencedb.drivers.mjs, never run: coordd/fencedb with the types of the real drivers.

import type { Lock } from 'coordd'
import type { FenceTable } from 'coordd/fencedb'
import type * as mysql from 'mysql'
import type * as mysql2 from 'mysql2'
import type * as promises from 'mysql2/promise'
import type * as pg from 'pg'

declare const fences: FenceTable
declare const lock: Lock

export async function withPg(db: pg.Client | pg.PoolClient): Promise<number> {
  await fences.check(sql => db.query(sql), lock)
  const { rows } = await fences.transaction(db, lock, () => db.query<{ n: number }>('SELECT 1 n'))
  // @ts-expect-error: the result keeps the driver's type
  rows[0].absent
  return rows[0].n
}

export async function withPromises(db: promises.Connection | promises.PoolConnection) {
  const [result] = await fences.transaction(db, lock,
    () => db.execute<promises.ResultSetHeader>('DELETE FROM log'))
  return result.affectedRows
}

export function withCallbacks(
  db: mysql.Connection | mysql.PoolConnection | mysql2.Connection | mysql2.PoolConnection,
) {
  return fences.check(db, lock)
}
