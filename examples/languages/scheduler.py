"""Leads an election and runs a job once per key."""
import asyncio
import coordd

c = coordd.AsyncClient(coordd.connect_from_env())
election = c.election("scheduler")

async def report(job):
    print("writing report", await c.snowflake().next(), "for", job.key)

async def lead(leadership):
    print("the leader is", (await election.leader()).text)
    for _ in range(2):
        result = await c.once("report", report, key="2026-12")
        print("ran" if result.ran else "already done")

asyncio.run(election.run(lead, "10.0.0.1:8080"))
