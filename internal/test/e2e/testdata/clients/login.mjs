// The JavaScript version of login.py.

export const login = {
  ca: process.env.COORDD_TLS_CA,
  user: process.env.COORDD_USER,
  password: process.env.COORDD_PASSWORD,
}
