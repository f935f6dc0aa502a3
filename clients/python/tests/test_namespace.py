"""The warning about COORDD_NAMESPACE."""

from cluster import ClusterTest


class NamespaceTest(ClusterTest):
    def warnings(self, variable, source):
        setup = f"os.environ['COORDD_NAMESPACE'] = {variable!r}\n"
        lines = self.output(self.program(setup + source))
        return [line.partition(";")[0] for line in lines if "COORDD_NAMESPACE" in line]

    def test_short_program_warns_once_and_keeps_its_namespace(self):
        source = ("other = coordd.connect(timeout=30, **login)\n"
                  "with other.lock(name):\n"
                  "    assert c.lock_info(name).holders, 'the client switched its namespace'\n")
        self.assertEqual(self.warnings("billing", source),
                         ["COORDD_NAMESPACE is 'billing', but the namespace in use is 'default'"])
        self.assertEqual(self.warnings("default", source), [])
        self.assertEqual(self.warnings("", source), [])

    def test_known_namespace_needs_no_request(self):
        source = ("for namespace in (None, 'billing', 'shop'):\n"
                  "    coordd.AsyncClient(namespace=namespace)\n"
                  "coordd.connect(user='may-default-to-billing', password='')\n")
        self.assertEqual(self.warnings("billing", source),
                         [f"COORDD_NAMESPACE is 'billing', but the namespace in use is {name!r}"
                          for name in ("default", "shop")])
