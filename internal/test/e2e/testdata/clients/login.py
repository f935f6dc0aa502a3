"""The login that the test passes in the environment. All values are None in the plain profile."""

import os

LOGIN = {
    "ca": os.getenv("COORDD_TLS_CA"),
    "user": os.getenv("COORDD_USER"),
    "password": os.getenv("COORDD_PASSWORD"),
}
