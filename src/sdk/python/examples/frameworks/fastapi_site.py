"""A service of FastAPI that stores uploads: `uvicorn fastapi_site:app`."""

import contextlib
from collections.abc import AsyncIterator

from fastapi import FastAPI, UploadFile

import synod


@contextlib.asynccontextmanager
async def lifespan(app: FastAPI) -> AsyncIterator[None]:
    async with synod.aio.connect() as app.state.synod:
        yield


app = FastAPI(lifespan=lifespan)


@app.post("/files/{name}")
async def upload(name: str, file: UploadFile) -> int:
    return (await app.state.synod.objects("files").put(name, file)).size
