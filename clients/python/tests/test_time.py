"""The time of a hold, without a node and without waiting."""

import json
import unittest

from cluster import ROOT, coordd

MS = 1_000_000


class TimeTest(unittest.TestCase):
    def test_the_table_of_all_clients(self) -> None:
        table = json.loads((ROOT / "clients/testdata/lease.json").read_text())
        self.assertTrue(table["cases"])
        for case in table["cases"]:
            with self.subTest(case["what"]):
                self.assertTrue(self.run_case(case["steps"]))

    def test_durations_are_exact(self) -> None:
        for ms in range(10_000):
            self.assertEqual(coordd._duration(ms / 1000), f"{ms}ms")
            self.assertEqual(coordd._nanoseconds(f"{ms // 1000}.{ms % 1000:03}s"), ms * MS)
        self.assertEqual(coordd._duration(1e-7), "1ms")
        self.assertEqual(coordd._nanoseconds("86399.999999999s"), 86_399_999_999_999)

    def run_case(self, steps: list) -> int:
        clock, term, sent, asked = coordd._Forward(), coordd._Term(), {}, 0
        for step in steps:
            at = clock.read(coordd._Instant(step["mono"] * MS, step["wall"] * MS))
            if "send" in step:
                sent[step["send"]] = at
            elif "code" in step:
                term.lost = True
            elif "answer" in step:
                term.answered(sent[step["answer"]], at, coordd._nanoseconds(step["expires_in"]))
            else:
                asked += 1
                self.assertEqual(term.left(at), step["left"] * MS, step)
        return asked


if __name__ == "__main__":
    unittest.main()
