"""The lease rules, without a node and without waiting."""

import json
import unittest

from cluster import ROOT
from coordd import _args, _time

MS = 1_000_000


class TimeTest(unittest.TestCase):
    def test_lease_table_shared_by_all_clients(self):
        table = json.loads((ROOT / "clients/testdata/lease.json").read_text())
        self.assertTrue(table["cases"])
        for case in table["cases"]:
            with self.subTest(case["what"]):
                self.assertTrue(self.run_case(case["steps"]))

    def test_renew_offset_table_shared_by_all_clients(self):
        table = json.loads((ROOT / "clients/testdata/renew_offset.json").read_text())
        self.assertTrue(table["cases"])
        for case in table["cases"]:
            with self.subTest(case["what"]):
                lease, sent = _time.Lease(), _time.Instant(0, 0)
                lease.extend(sent, sent, 3 * case["interval"] * MS, case["offset"] * MS)
                self.assertEqual(lease.due(sent), case["after"] * MS)

    def test_durations_are_exact(self):
        for ms in range(10_000):
            self.assertEqual(_args.format_duration(ms / 1000), f"{ms}ms")
            self.assertEqual(_args.parse_duration(f"{ms // 1000}.{ms % 1000:03}s"), ms * MS)
        self.assertEqual(_args.format_duration(1e-7), "1ms")
        self.assertEqual(_args.parse_duration("86399.999999999s"), 86_399_999_999_999)

    def run_case(self, steps):
        clock, lease, sent, checks = _time.ForwardClock(), _time.Lease(), {}, 0
        for step in steps:
            at = clock.read(lambda: _time.Instant(step["mono"] * MS, step["wall"] * MS))
            if "send" in step:
                sent[step["send"]] = at
            elif "code" in step:
                lease.lost = True
            elif "answer" in step:
                lease.extend(sent[step["answer"]], at, _args.parse_duration(step["expires_in"]))
            else:
                checks += 1
                self.assertEqual(lease.left(at), step["left"] * MS, step)
        return checks
