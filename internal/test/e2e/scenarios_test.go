//go:build e2e

package e2e

import (
	"testing"
	"time"
)

// scenarioTTL is for scenarios that outlast a lease. The others use a TTL so long that no renewal
// reveals a loss, and no expiry hides a missing release.
const scenarioTTL = 20 * time.Second

// clientScenarios is the behavior that docs/clients.md promises. Each scenario runs one actor for
// every client and form, and each step applies to all actors unless `only` or `except` restricts it.
var clientScenarios = []clientScenario{
	{
		name:  "normal end",
		steps: []scenarioStep{startCall, works, finishWork, endsWith("ok"), lockIsFree},
	},
	{
		name:       "loss found at release",
		dropEvents: true,
		steps: []scenarioStep{
			startCall, works, forceLockRelease, finishWork,
			except(campaignsAgain, endsWith("lost")),
			only(campaignsAgain, worksAgain, finishWork, endsWith("ok")),
			lockIsFree,
		},
	},
	{
		name:   "planned stop",
		actors: inForm(lockForm, electionForm),
		ttl:    scenarioTTL,
		steps: []scenarioStep{
			startCall, works, requestStop, prints("notified"), keepsLockFor(scenarioTTL),
			finishWork, except(ofKind(cliClient), prints("valid")), endsWith("ok", "stopped"), lockIsFree,
		},
	},
	{
		name:       "loss during a planned stop",
		actors:     inForm(lockForm, electionForm),
		dropEvents: true,
		steps: []scenarioStep{
			startCall, works, requestStop, prints("notified"), forceLockRelease, finishWork, endsWith("lost"),
		},
	},
	{
		name:    "outage at the start",
		timeout: 5 * time.Second,
		steps: []scenarioStep{
			killAllNodes, startCall,
			only(needsReachableNode, endsWith("unavailable")),
			except(needsReachableNode, keepsWaitingFor(10*time.Second), startAllNodes, works, finishWork, endsWith("ok")),
		},
	},
	{
		name:    "short wait in an outage",
		actors:  acceptsWait,
		wait:    200 * time.Millisecond,
		timeout: time.Hour, // a call that waits for the timeout fails the test
		steps:   []scenarioStep{killAllNodes, startCall, endsWith("unavailable"), startAllNodes},
	},
	{
		name:  "frozen node under a holder",
		nodes: 3,
		ttl:   scenarioTTL,
		steps: []scenarioStep{
			startCall, works, freezeFirstNode, keepsLockFor(scenarioTTL), finishWork, endsWith("ok"), lockIsFree,
		},
	},
	{
		name:  "frozen node under a waiter",
		nodes: 3,
		steps: []scenarioStep{
			rivalAcquires, startCall, queueHas(1), freezeFirstNode, rivalReleases,
			works, finishWork, endsWith("ok"), lockIsFree,
		},
	},
	{
		name: "canceled wait",
		steps: []scenarioStep{
			rivalAcquires, startCall, queueHas(1), requestStop, endsWith("stopped"), queueHas(0),
			rivalReleases, lockIsFree,
		},
	},
	{
		name:   "two closes during the work",
		actors: isLibrary,
		steps: []scenarioStep{
			startCall, works, closeTwice, prints("closed"), lockIsFreeNow, prints("notified"),
			finishWork, endsWith("lost", "closed"),
		},
	},
	{
		name:   "revoked password",
		actors: inForm(lockForm, jobForm),
		secure: true,
		ttl:    scenarioTTL,
		steps: []scenarioStep{
			startCall, works, revokePassword,
			except(ofKind(cliClient), prints("notified"), finishWork), // the CLI kills its command
			endsWith("lost"),
		},
	},
	{
		name:      "untrusted certificate",
		secure:    true,
		untrusted: true,
		steps:     []scenarioStep{startCall, endsWith("error", "unavailable"), mentions("certificate")},
	},
	{
		name:   "resumed leader",
		actors: resumesSessions,
		steps: []scenarioStep{
			inheritLeadership, startCall, works, keepsInheritedFence, finishWork, endsWith("ok"), lockIsFree,
		},
	},
}

// The documented differences between the clients.

// campaignsAgain excludes the CLI, which exits and leaves the restart to its service manager.
func campaignsAgain(a *actor) bool { return a.form == electionForm && a.kind != cliClient }

// needsReachableNode selects the calls that treat an unreachable cluster as a wrong address.
func needsReachableNode(a *actor) bool {
	return a.form == lockForm && ofKind(pythonClient, asyncioClient, javaScriptClient)(a)
}

// acceptsWait excludes Python's Election.run, which has no such option.
func acceptsWait(a *actor) bool {
	return a.form != electionForm || a.kind != pythonClient && a.kind != asyncioClient
}

func resumesSessions(a *actor) bool {
	return a.form == electionForm && a.kind == goClient && *flagClient == ""
}

func isLibrary(a *actor) bool { return a.kind != cliClient }

func TestClientsScenarios(t *testing.T) {
	t.Parallel()
	runScenarios(t, clientScenarios)
}

func runScenarios(t *testing.T, scenarios []clientScenario) {
	clients := testedClients(t)
	python := cachingPython(t)
	for _, scenario := range scenarios {
		t.Run(scenario.name, func(t *testing.T) {
			t.Parallel()
			if clients.isExternal() && len(scenario.actorsOf(clients)) == 0 {
				t.Skip("the scenario does not apply to the client")
			}
			s := newScenarioRun(t, scenario)
			s.python = python
			s.run(s.startActors(), scenario.steps...)
		})
	}
}
