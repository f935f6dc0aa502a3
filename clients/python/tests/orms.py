"""A table of accounts in Django and SQLAlchemy, on the servers of `make test-fences`."""

import os
from typing import Any

POSTGRES = os.environ.get("FENCEDB_POSTGRES")
MYSQL = os.environ.get("FENCEDB_MYSQL")


def django_settings(dialect: str, database: str, **options: Any) -> dict[str, Any]:
    """Django selects the driver: psycopg since 4.2 and psycopg2 before, or mysqlclient."""
    backend, address = {
        "postgres": ("postgresql", {"HOST": "127.0.0.1", "PORT": POSTGRES}),
        "mysql": ("mysql", {"HOST": MYSQL, "PORT": ""}),
        "sqlite": ("sqlite3", {}),
    }[dialect]
    return {"ENGINE": f"django.db.backends.{backend}", "NAME": database, "USER": "root",
            "OPTIONS": options, **address}


def django_model(dialect: str, database: str, **options: Any) -> Any:
    """Configures Django, which is possible once per process."""
    import django
    from django.conf import settings
    from django.db import models
    settings.configure(DATABASES={"default": django_settings(dialect, database, **options)})
    django.setup()

    class Account(models.Model):
        id = models.IntegerField(primary_key=True)
        balance = models.IntegerField()

        class Meta:
            app_label = "bank"
            db_table = "accounts"

    return Account


def alchemy_url(dialect: str, database: str, driver: str) -> str:
    if dialect == "postgres":
        return f"postgresql+{driver}://root@127.0.0.1:{POSTGRES}/{database}"
    if dialect == "mysql":
        return f"mysql+{driver}://root@/{database}?unix_socket={MYSQL}"
    return f"sqlite+{driver}:///{database}"


def alchemy_model() -> Any:
    from sqlalchemy import Column, Integer, orm

    class Account(orm.declarative_base()):
        __tablename__ = "accounts"
        id = Column(Integer, primary_key=True)
        balance = Column(Integer)

    return Account
