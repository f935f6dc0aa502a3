"""The package's types, as the pinned mypy sees them in a user's program."""

import os
import subprocess
import sys
import tempfile
import unittest

from cluster import HERE, VERSIONS, needs_versions


@needs_versions
class TypeTest(unittest.TestCase):
    def test_programs_pass_strict_mypy(self) -> None:
        programs = [HERE / "apps/typed.py"]
        if VERSIONS == "newest":  # the oldest instrumentation for FastAPI has no types
            programs.append(HERE / "apps/api.py")
        with tempfile.TemporaryDirectory(prefix="coordd-py-") as directory:
            done = subprocess.run([sys.executable, "-m", "mypy", "--strict", *programs],
                                  cwd=directory, env={**os.environ, "MYPYPATH": str(HERE.parent)},
                                  capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
