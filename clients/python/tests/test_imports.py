"""The dependencies between the package's modules."""

import ast
import graphlib
import unittest

from cluster import HERE


def imported_modules(source: str, modules: set[str]) -> set[str]:
    """Includes the imports in functions and under TYPE_CHECKING, which can hide a cycle."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            paths = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom):
            parent = ".".join(filter(None, ["coordd" if node.level else "", node.module]))
            paths = [f"{parent}.{alias.name}" for alias in node.names]
        else:
            continue
        for package, module, *_ in (f"{path}.".split(".") for path in paths):
            if package == "coordd":
                found.add(module if module in modules else "__init__")
    return found


class ImportTest(unittest.TestCase):
    def test_each_form_of_import_is_found(self) -> None:
        source = ("from . import a, Name\nimport os, coordd.b\n"
                  "if TYPE_CHECKING:\n    from .c import C\n"
                  "def f():\n    from coordd.d import D\n")
        self.assertEqual(imported_modules(source, set("abcde")), {*"abcd", "__init__"})

    def test_modules_form_no_cycle(self) -> None:
        sources = {path.stem: path.read_text() for path in (HERE.parent / "coordd").glob("*.py")}
        graph = {name: imported_modules(text, set(sources)) for name, text in sources.items()}
        self.assertIn("_client", graph["__init__"], "the imports of the package")
        try:
            graphlib.TopologicalSorter(graph).prepare()
        except graphlib.CycleError as err:
            self.fail(f"found the import cycle {' <- '.join(err.args[1])}, want none")

    def test_classes_have_distinct_names(self) -> None:
        """Type checkers read the single-file build as one module."""
        names = [node.name for path in (HERE.parent / "coordd").glob("_*.py")
                 if not path.stem.startswith("_fence")  # that file does not declare these
                 for node in ast.parse(path.read_text()).body if isinstance(node, ast.ClassDef)]
        self.assertIn("Client", names)
        self.assertEqual({name for name in names if names.count(name) > 1}, set())
