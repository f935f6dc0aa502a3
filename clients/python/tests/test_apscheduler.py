"""The manual's recipe under the real APScheduler."""

import datetime
import re

from cluster import HERE, HOST_PYTHON, ROOT, ClusterTest, needs_hosts

WEEK = [f"report for {day}" for day in ("Monday", "Tuesday", "Wednesday", "Thursday", "Friday")]


@needs_hosts
class APSchedulerTest(ClusterTest):
    def setUp(self) -> None:
        super().setUp()
        manual = (ROOT / "docs" / "python-javascript.md").read_text(encoding="utf-8")
        self.recipe = re.search(r"(?s)### APScheduler\n.*?```python\n(.*?)```", manual)[1]
        today = datetime.date.today()
        self.monday = today - datetime.timedelta(days=today.weekday() + 7)

    def run_week(self, source: str) -> list[str]:
        driver = HERE / "apps" / "apscheduler_week.py"
        return self.output(self.start(HOST_PYTHON, driver, source, str(self.monday)))

    def test_recipe_runs_each_weekday_once(self) -> None:
        self.assertEqual(self.run_week(self.recipe), WEEK, "output of the first host")
        self.assertEqual(self.run_week(self.recipe), [], "output of the second host")

    def test_weekday_numbers_cause_a_warning_on_friday(self) -> None:
        source = self.recipe.replace("mon-fri", "0-4").replace('"report"', '"numbered"')
        *reports, warning = self.run_week(source)
        self.assertEqual(reports, WEEK[:4], "reports with weekday numbers")
        self.assertRegex(warning, "of 'numbered': .*scheduled", "output of Friday's start")
