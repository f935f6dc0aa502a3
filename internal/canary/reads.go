package canary

// The guards of reads that any node answers.
const (
	FollowerAsksOnce          Guard = "follower-asks-once"
	FollowerJoinsLaterRequest Guard = "follower-joins-later-request"
	FollowerMatchesAnswer     Guard = "follower-matches-answer"
	FollowerNumbersAtRandom   Guard = "follower-numbers-at-random"
	FollowerAsksAgain         Guard = "follower-asks-again"
	FollowerHeedsRefusal      Guard = "follower-heeds-refusal"
	FollowerTakesLeadersIndex Guard = "follower-takes-leaders-index"
	FollowerRequestNeedsRound Guard = "follower-request-needs-round"
	FollowerNeedsBarrier      Guard = "follower-needs-barrier"
	FollowerJoinsLaterBarrier Guard = "follower-joins-later-barrier"
	FollowerSharesBarrier     Guard = "follower-shares-barrier"
	FollowerCountsExpired     Guard = "follower-counts-expired"
	FollowerBarrierMustPass   Guard = "follower-barrier-must-pass"
	FollowerHasIndex          Guard = "follower-has-index"
	FollowerRefusesFuture     Guard = "follower-refuses-future"
	FollowerRemovedRefuses    Guard = "follower-removed-refuses"
	FollowerRecoveringRefuses Guard = "follower-recovering-refuses"
	FollowerCutOffRefuses     Guard = "follower-cut-off-refuses"
	FollowerLaggingRefuses    Guard = "follower-lagging-refuses"
	FollowerWaitIsBounded     Guard = "follower-wait-is-bounded"
)

var readGuards = []Info{
	{FollowerAsksOnce, "reads, the request to the leader", "a follower asks the leader anew for each read"},
	{FollowerJoinsLaterRequest, "reads, the request to the leader", "a read takes the answer to a request that was sent before it came"},
	{FollowerMatchesAnswer, "reads, the request to the leader", "a late answer to an earlier request passes for that to the present one"},
	{FollowerNumbersAtRandom, "reads, the request to the leader", "an answer to an earlier life of the process fits a request"},
	{FollowerAsksAgain, "reads, the request to the leader", "after one lost message a follower answers no read until the next election"},
	{FollowerHeedsRefusal, "reads, the request to the leader", "the refusal of a deposed leader passes for an index"},
	{FollowerTakesLeadersIndex, "reads, the request to the leader", "a follower reads at what it knows to be committed"},
	{FollowerRequestNeedsRound, "reads, the request to the leader", "a leader tells a follower its index without asking whether it still leads"},
	{FollowerNeedsBarrier, "reads, the barrier", "a node that has applied all that it knows of answers without asking"},
	{FollowerJoinsLaterBarrier, "reads, the barrier", "a read is answered after a barrier that began before it came"},
	{FollowerSharesBarrier, "reads, the barrier", "each read begins a barrier, and the first that ends answers all"},
	{FollowerCountsExpired, "reads, the barrier", "later reads take the places that expired ones had in a barrier"},
	{FollowerBarrierMustPass, "reads, the barrier", "reads are answered after a barrier that failed"},
	{FollowerHasIndex, "reads, at least an index", "a client misses its own write, which is committed and not applied"},
	{FollowerRefusesFuture, "reads, at least an index", "a read at an index that nobody was given is answered from an earlier state"},
	{FollowerRemovedRefuses, "reads, refusals", "a node that was removed does not say so"},
	{FollowerRecoveringRefuses, "reads, refusals", "a node takes reads while it gets its log back"},
	{FollowerCutOffRefuses, "reads, refusals", "a node that hears no leader goes on taking reads"},
	{FollowerLaggingRefuses, "reads, refusals", "a read waits behind thousands of entries"},
	{FollowerWaitIsBounded, "reads, refusals", "a read waits for as long as its node is behind"},
}
