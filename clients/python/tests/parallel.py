"""Runs the tests in several processes, each with its own cluster, because they mostly wait.

`python3 -m unittest discover` runs the same tests one at a time.
"""

import argparse
import concurrent.futures
import faulthandler
import io
import multiprocessing
import sys
import time
import typing
import unittest

from cluster import HERE

# These modules have the longest tests, which would otherwise end long after the others.
SLOW_MODULES = ("test_hosts.", "test_faults.", "test_process.", "test_scale.")
HUNG = 600  # a test that lasts longer fails the run, with the stacks of its threads


class Result(typing.NamedTuple):
    passed: bool
    tests: int
    skipped: int
    seconds: float
    report: str


def flatten(suite: unittest.TestSuite) -> typing.Iterator[unittest.TestCase]:
    for test in suite:
        if isinstance(test, unittest.TestSuite):
            yield from flatten(test)
        else:
            yield test


def job_name(test: unittest.TestCase) -> str:
    """Returns the name of the test, or of its class if the class has a shared fixture."""
    return test.id().rpartition(".")[0] if "setUpClass" in vars(type(test)) else test.id()


def discover(patterns: typing.Optional[list[str]]) -> list[str]:
    loader = unittest.TestLoader()
    loader.testNamePatterns = patterns and [f"*{pattern}*" for pattern in patterns]
    suite = loader.discover(str(HERE))
    if loader.errors:
        sys.exit("\n".join(loader.errors))
    names = dict.fromkeys(map(job_name, flatten(suite)))
    return sorted(names, key=lambda name: not name.startswith(SLOW_MODULES))


def run(name: str) -> Result:
    report, start = io.StringIO(), time.monotonic()
    runner = unittest.TextTestRunner(report, verbosity=0, buffer=True, warnings="default")
    faulthandler.dump_traceback_later(HUNG, exit=True)
    result = runner.run(unittest.defaultTestLoader.loadTestsFromName(name))
    faulthandler.cancel_dump_traceback_later()
    return Result(result.wasSuccessful(), result.testsRun, len(result.skipped),
                  time.monotonic() - start, report.getvalue())


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("-j", type=int, default=6, help="the number of processes")
    parser.add_argument("-k", action="append", help="run only tests whose name contains this text")
    parser.add_argument("-v", action="store_true", help="print the duration of each test")
    args = parser.parse_args()
    start, results = time.monotonic(), []
    context = multiprocessing.get_context("spawn")  # a forked worker would skip atexit
    with concurrent.futures.ProcessPoolExecutor(args.j, context) as pool:
        jobs = {pool.submit(run, name): name for name in discover(args.k)}
        try:
            for job in concurrent.futures.as_completed(jobs):
                result = job.result()
                results.append(result)
                if args.v:
                    print(f"{result.seconds:5.1f} s {jobs[job]}", flush=True)
                if not result.passed:
                    print(result.report, flush=True)
        finally:
            pool.shutdown(cancel_futures=True)
    tests, skipped = sum(r.tests for r in results), sum(r.skipped for r in results)
    failures = sum(not r.passed for r in results)
    passed = tests > 0 and failures == 0
    print(f"Ran {tests} tests in {time.monotonic() - start:.1f}s")
    print(f"{'OK' if passed else 'FAILED'} (failures={failures}, skipped={skipped})")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
