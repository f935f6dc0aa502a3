"""When the client renews a hold, shown with a scripted node."""

from cluster import until
from scripted import ScriptedTest, serve


class RenewalTest(ScriptedTest):
    def test_renewal_follows_renew_offset(self):
        self.node.handle = lambda request: (
            200, {**serve(request)[1], "expires_in": "5.97s", "renew_offset": "1.000s"})

        def renewed_early():
            times = [request.arrived for request in self.node.sent("PUT")]
            return any(later - earlier < 1.5 for earlier, later in zip(times, times[1:]))

        with self.connect().lock("x"):
            until("a renewal comes well before a third of the lease", renewed_early)
