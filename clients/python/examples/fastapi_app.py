"""A FastAPI application that follows its configuration, registers itself, and counts visits.

Run it with `uvicorn fastapi_app:app`.
"""

import contextlib
import os
import socket
from collections.abc import AsyncIterator

from fastapi import FastAPI

import vikdb

db = vikdb.AsyncClient()


async def configure(config: vikdb.Snapshot) -> None:
    greeting = config.get("config/greeting")
    app.state.greeting = greeting.text if greeting else "hello"


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    me = f"{socket.gethostname()}-{os.getpid()}"
    async with db, db.mirror("config/", on_change=configure), db.register(f"services/web/{me}", "up", ttl=10):
        yield


app = FastAPI(lifespan=lifespan)


@app.get("/")
async def visit() -> dict[str, str | int]:
    visits = await db.update("visits", lambda entry: str(int(entry.text) + 1 if entry else 1))
    return {"greeting": app.state.greeting, "visits": int(visits.text)}
