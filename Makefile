# `make help` lists the targets.

GO      ?= go
# All targets compile with the same flags, so that they share the build cache, also between clones.
# No binary keeps DWARF, which costs the compiler and the linker time. The linters run vet; the
# subset that go test runs would analyze all dependencies again.
CACHE_FLAGS := -trimpath -gcflags=all=-dwarf=false -vet=off
export GOFLAGS := $(filter-out $(CACHE_FLAGS),$(shell $(GO) env GOFLAGS)) $(CACHE_FLAGS)
# Linters and generators are in a separate module, so that importers of coordd do not depend on
# them.
TOOL    := $(GO) tool -modfile=tools/go.mod
# The pattern excludes the tags of nested modules.
VERSION ?= $(shell git describe --tags --match 'v[0-9]*' --always --dirty 2>/dev/null || echo dev)
LDFLAGS := -s -w -X github.com/coordd/coordd/internal/daemon.Version=$(VERSION)
# Stamp the commit into the binary, regardless of GOFLAGS.
BUILD   := CGO_ENABLED=0 $(GO) build -trimpath -buildvcs=auto -ldflags '$(LDFLAGS)'

# `make sim` and `make test-schedules`: the first seed and the number of seeds.
SEED  ?= 1
SEEDS ?= 2000
STATE_SEED ?= 0
STATE_SEEDS ?= 2000
# Duration of `make sim-long`.
SIM_MINUTES ?= 30
# Duration of each target in `make fuzz`, and of the end-to-end run.
FUZZTIME ?= 20s
FUZZJOBS ?= $(shell nproc)
E2E_DURATION ?= 60s
# Duration of that run on each other peer transport: TCP with TLS; UDP and HTTP, with and without
# TLS.
E2E_OTHERS ?= 15s
# Duration of the contention tests: three processes on a mutex and a read/write lock, and ten in
# three languages on one lock.
E2E_HAMMER ?= 5s
# Patterns that select the tests of `make test-e2e`: what follows TestEndToEnd in their names, and what to skip.
E2E_RUN ?=
E2E_SKIP ?=
# `make test-conformance`: the actor command, and a pattern that selects tests.
CLIENT ?=
CONFORMANCE_RUN ?= (Errors|Scenarios|Safety|FrozenWaiters|FreeLocks|SemaphoreQueue)
# `make test-proxies`: how many times a node is killed or paused behind each proxy.
PROXY_FAULTS ?= 4
# `make test-once`: the number of processes (five per lock) and of job keys.
ONCE_PROCESSES ?= 50
ONCE_KEYS ?= 1000
# `make test-shards`: the seed for the order and the targets of the faults (0 for random).
SHARDS_SEED ?= 0
# `make test-upgrade`: lock acquisitions and releases after each node is replaced, and the delay
# between the operations of each client.
UPGRADE_PAIRS ?= 50
UPGRADE_PACE ?= 10ms
# `make test-peers`: load duration and leader kills per transport; then the hostile traffic:
# datagrams, their rate per second, and incomplete handshakes.
PEERS_TIME ?= 60s
PEERS_KILLS ?= 6
HOSTILE_DATAGRAMS ?= 1000000
HOSTILE_RATE ?= 20000
HOSTILE_CONNECTIONS ?= 10000
HOSTILE_CALM ?= 20s
# `make test-ids`: the number of IDs, the duration, and an optional directory that saves state for a
# later run.
IDS ?= 10000000
IDS_SPAN ?= 60s
IDS_DIR ?=
# `make test-disk`: power failures of one, two and all three nodes; corruptions of a stopped node's
# directory; failed syncs; the seed (0 for random); whether to fill and stall a disk.
DISK_CUTS ?= 20
DISK_CUTS_MAJORITY ?= 5
DISK_CUTS_ALL ?= 5
DISK_CORRUPTIONS ?= 80
DISK_SYNC_ERRORS ?= 6
DISK_SEED ?= 0
DISK_FULL ?= true
DISK_STALL ?= true
# Whether to inject faults at each step of a flush and of reclaiming space.
DISK_STEPS ?= true
# The file systems, which run in parallel, and a pattern that selects subtests of TestDisk.
DISK_FS ?= ext4 xfs
DISK_RUN ?=
# `make test-net`: rounds over all faults, the seed of their order (0 for random), and a time limit
# (0s for none).
NET_ROUNDS ?= 1
NET_SEED ?= 0
NET_BUDGET ?= 0s
NET_GRAY ?= 44
# Patterns that select and skip tests, and the number of concurrent cases of external NATS (one per core).
NET_RUN ?= ^TestNet
NET_SKIP ?=
NET_PARALLEL ?= $(shell nproc)
# `make test-alerts` divides the durations in the alert rules by this factor.
ALERTS_FASTER ?= 60
# `make test-long`: random commands applied to the machine and its model.
MODEL_COMMANDS ?= 1000000
# `make test-long`: random IDs of each layout to encode and decode.
ROUND_TRIPS ?= 10000000
# How long the simulator and the explorer each search for a seed that kills one mutant in `make canaries`.
CANARY_LIMIT ?= 10m
# `make image`: the image name, tagged VERSION and latest. `make image-nats` appends -nats.
IMAGE ?= coordd
# `make test-compose`: the load duration while containers are killed, partitioned, paused and
# replaced, and the time allowed for nodes to become healthy.
COMPOSE_TIME ?= 3m
COMPOSE_HEALTHY ?= 15s
# Output directory of `make pictures` for screenshots that are not in docs/.
PICTURES ?= bin/pictures
# `make bench-peers`: the parts of bench/peers/measure.sh (empty for its default), and their rounds.
BENCH_PARTS ?=
BENCH_ROUNDS ?= 5
# Runs of `make bench-ids`.
IDS_RUNS ?= 7
# `make bench-raft`: commits whose library runs as well, and more flags for raftbench.
RAFT_COMMITS ?=
RAFT_FLAGS ?=
# `make check-client-version`: the modules to check without compiling them.
CLIENT_VERSION_NO_BUILD ?=
# The etcd server of `make test-helm-apiserver`.
ETCD ?= etcd
# Target platforms of `make dist`.
PLATFORMS ?= linux/amd64 linux/arm64 darwin/amd64 darwin/arm64
# Its output directory, which it deletes first; the environment therefore cannot set this variable.
DIST := dist
# `make release`, `push-image` and `push-chart`: the registry and namespace, such as ghcr.io/coordd.
REGISTRY ?=
# Maven, which uses the JDK of JAVA_HOME or PATH.
MVN ?= mvn
HAS_JAVA = command -v javac >/dev/null && $(MVN) -version 2>/dev/null | grep -qE 'Java version: (1[7-9]|[2-9][0-9])'
# `make dist-clients`: a Python with the modules build, setuptools and wheel.
PYTHON ?= /usr/bin/python3

# The packages that `make test` runs at a time. Some of them wait, so one per CPU leaves CPUs idle.
TEST_JOBS ?= $(shell echo $$(($$(getconf _NPROCESSORS_ONLN) + 1)))
# These start first, so that they do not run alone at the end.
SLOW_PACKAGES := ./pkg/client ./pkg/raft/storage/badgerlog ./pkg/raft/node
# The measurements and long simulations of the default tier, which `make test` leaves to `make test-slow`.
SLOW_TESTS := Test(Scaling|SeedsWith|SeedsThat|SeedIsDeterministic|ShrinkMinimizes|ShardCrowd|ShardStates|JobStates|ClusterLimitOf|ShardsHealthFollows)
# The packages of `make test-race`, and a pattern of tests to skip.
RACE ?= ./...
RACE_SKIP ?=
# The packages of `make test-integration`: a directory, which includes those below it; and a
# directory to leave out.
INTEGRATION ?= .
INTEGRATION_SKIP ?=
# Whether `make test-integration` uses the race detector, which triples its CPU time.
INTEGRATION_RACE ?= true

# The commits of the releases since 0.3.0, which has every name that remains of earlier releases.
RELEASES = $(shell sed -n '/^0\.3\.0 /,$$s/.* //p' internal/test/released/releases.txt)
# The commit of the latest release, for `make check-api`, `make kind` and `make bench-peers`.
RELEASED ?= $(lastword $(RELEASES))
# The commit with the fastest released Python and JavaScript clients (0.4.0), for bench-peers.
CLIENT_BASELINE ?= $(word 2,$(RELEASES))

# The build tags of the main module's tests.
TAGS := integration,e2e,disk,net,load,compose
comma := ,

# The nested modules with Go code, and the build tags of their tests. staticcheck compiles and
# analyzes all dependencies, so it runs in the medium and large modules only with their test targets.
# lint-modules vets the source of the medium ones.
MODULES := bench/ids examples/embedded examples/goose examples/largevalue pkg/client/fencedb pkg/client/gocronlock pkg/client/otelhook tools/apicheck tools/sourcevet
MEDIUM_MODULES := bench/raft examples/http3 internal/daemon/console/browser
LARGE_MODULES := bench/peers deploy/helm/test examples/operator pkg/client/kubelock
MODULE_TAGS := apiserver,libsqlite3,load,pictures,pods

# The versions of the host libraries in test-adapters, test-kubelock and test-fences: oldest or newest.
# To test a newer library, raise its version in internal/tools/test-newest.sh, not in go.mod.
# test-versions also accepts lts: see clients/versions/run.sh.
HOST_VERSIONS ?= oldest
PINNED = '$(CURDIR)/clients/versions/run.sh' $(HOST_VERSIONS)
HOST_TEST_oldest = $(GO) test
HOST_TEST_newest = env GO='$(GO)' '$(CURDIR)/internal/tools/test-newest.sh'
HOST_TEST = $(or $(HOST_TEST_$(HOST_VERSIONS)),$(error invalid HOST_VERSIONS "$(HOST_VERSIONS)": must be oldest or newest))

# `make test-isolation`: the duration of each flood, the number of nodes, and a pattern that selects entries.
ISOLATION_FLOOD ?= 6s
ISOLATION_NODES ?= 1
ISOLATION_RUN ?=
# Sizes of the measured runs in `make test-load`.
LOAD_SESSIONS ?= 10000
LOAD_LOCKS ?= 1000000
LOAD_ROUNDS ?= 3
LOAD_BEHIND ?= 1000000
LOAD_COMMANDS ?= 10000000
LOAD_CONNECTIONS ?= 100
LOAD_JOINED ?= 1000
LOAD_KEEP ?= 30s
LOAD_STORM ?= 20000
LOAD_ELECTION ?= 150ms
LOAD_REST ?= 1m
LOAD_FLOOD ?= 2s
LOAD_HOLDERS ?= 10000
LOAD_HTTP_HOLDERS ?= 500
LOAD_NEWCOMERS ?= 10000
LOAD_KEYED ?= 5m

# No target names a file.
.PHONY: $(shell sed -nE 's/^([a-z0-9-]+):.*/\1/p' Makefile) $(addprefix lint/,$(MODULES) $(MEDIUM_MODULES) $(LARGE_MODULES))

# With fewer garbage collections, the compiler, the linker and the linters need less CPU time. The
# end-to-end suites and the benchmarks keep the default, as deployed nodes do.
test test-slow test-integration test-mutation: export GOGC = 400
lint-%: export GOGC = 400
lint/%: export GOGC = 400
check-%: export GOGC = 400
# The tests reuse large buffers, which Linux would otherwise have to map again.
test test-slow: export GODEBUG = madvdontneed=0

##@ Build

help: ## list the targets
	@awk -F ':.*## ' '/^##@ / { printf "\n%s\n", substr($$0, 5) } /^[a-z0-9-]+:.*## / { printf "  %-22s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

build: ## build the static binary bin/coordd
	$(BUILD) -o bin/coordd ./cmd/coordd

build-java: ## compile the Java client, its tests and its conformance actor (needs a JDK and Maven)
	$(MVN) -q -f clients/java -pl client test-compile

image: ## build the binary and from it the container image IMAGE:VERSION, also tagged latest (needs a Docker engine)
	@rm -rf bin/image && mkdir -p bin/image && mkdir -m 0700 bin/image/data && cp LICENSE bin/image/
	GOOS=linux $(BUILD) -o bin/image/coordd ./cmd/coordd
	docker build -q --build-arg VERSION=$(VERSION) -t $(IMAGE):$(VERSION) -t $(IMAGE):latest -f deploy/compose/Dockerfile bin/image

image-nats: ## build the nats-server image that docker-compose.nats.yml needs
	@rm -rf bin/image-nats && mkdir -p bin/image-nats
	GOOS=linux CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o bin/image-nats/nats-server github.com/nats-io/nats-server/v2
	docker build -q -t $(IMAGE)-nats:latest -f deploy/compose/nats/Dockerfile bin/image-nats

generate: generate-code ## generate-code, and the generated parts of docs/
	COORDD_UPDATE_DOCS=1 $(GO) test -count=1 -run '^TestReference' ./api/coordd/v1 ./internal/cli ./internal/gateway ./internal/protocol/verb ./internal/test/repo ./pkg/metrics

generate-code: ## regenerate the protobuf code (needs protoc) and the chart's alert rules
	cp deploy/compose/prometheus/alerts.yml deploy/helm/coordd/files/
	mkdir -p .tools && $(GO) build -modfile=tools/go.mod -o .tools/protoc-gen-go google.golang.org/protobuf/cmd/protoc-gen-go
	cd api/coordd/v1 && PATH="$(CURDIR)/.tools:$$PATH" protoc -I . --go_out=. --go_opt=paths=source_relative coordd.proto

pictures: ## take the console screenshots for docs/, and more into PICTURES (needs chromium and fonts-inter)
	@mkdir -p $(PICTURES)
	cd internal/daemon/console/browser && $(GO) test -tags pictures -count=1 -timeout 20m -run '^TestPictures' . -args -pictures='$(abspath $(PICTURES))'

clean: ## remove build outputs
	rm -rf bin dist .tools clients/java/target clients/java/*/target bench/peers/java/target bench/peers/java/*/target

##@ Test tiers

test: ## go vet, and the default tier without test-slow: unit tests, virtual-time clusters, single nodes, some simulator seeds (needs only Go)
	$(GO) vet ./...
	$(GO) test -p $(TEST_JOBS) -skip '^$(SLOW_TESTS)' $(SLOW_PACKAGES) ./...

# Linking the tests of all other packages would take longer than these tests.
test-slow: packages = $(sort $(dir $(shell grep -rlE --include='*_test.go' '^func $(SLOW_TESTS)' ./api ./cmd ./examples ./internal ./pkg)))
test-slow: ## the rest of the default tier: the scaling of commands, full clusters, and the seeds of each kind of simulation (needs only Go)
	$(GO) test -p $(TEST_JOBS) -run '^$(SLOW_TESTS)' $(packages)

# Without this setting each process that has the race detector sleeps for a second before it exits.
test-race test-integration: export GORACE += atexit_sleep_ms=0

test-race: ## the default tier with the race detector (needs gcc)
	$(GO) test -timeout 30m -race -skip '$(RACE_SKIP)' $(RACE)

# A build tag only adds tests, so -run selects those of the tagged files. Only two packages run at a
# time, because real-time elections need the CPU; the build comes first to use all cores.
test-integration: files = $(filter-out $(addsuffix /%,$(INTEGRATION_SKIP)),$(tagged:./%=%))
test-integration: tagged = $(shell grep -rlE --include='*_test.go' '^//go:build (.*[^!])?integration' $(INTEGRATION))
test-integration: packages = $(sort $(addprefix ./,$(dir $(files))))
test-integration: tests = $(shell sed -nE 's/^func ((Test|Example|Fuzz)[[:alnum:]_]*).*/\1/p' $(files) </dev/null | paste -sd '|' -)
test-integration: ## real-time clusters, CLI scripts and transport variants, with the race detector (needs gcc, curl, strace and full git history)
	$(if $(files),,$(error no integration tests in $(INTEGRATION)))
	$(GO) build -race=$(INTEGRATION_RACE) ./...
	@$(GO) test -tags integration -count=1 -timeout 20m -race=$(INTEGRATION_RACE) -p 2 -parallel 8 -run '^($(tests))$$' $(packages)

test-mutation: ## disable one safety check at a time: the simulator, the explorer or a named test must kill each mutant
	$(GO) run ./internal/test/mutation/run

canaries: ## test-mutation with a new search for the seeds that kill the mutants, which are written to the patches
	$(GO) run ./internal/test/mutation/run -search -record -limit $(CANARY_LIMIT)

# Older names for parts of the tiers.
test-plain: test test-slow
test-raced: test-race
test-clusters: test-integration
test-simulated: test-mutation
	$(MAKE) sim SEEDS=300

test-long: ## the long forms: race and integration tiers, end to end, 10^9 IDs, power failures, measured load, ten thousand simulated seeds, fuzzing
	$(MAKE) test-race
	$(MAKE) test-integration
	$(MAKE) test-e2e E2E_DURATION=30m E2E_OTHERS=5m E2E_HAMMER=3m
	$(MAKE) test-clients E2E_HAMMER=3m
	$(MAKE) test-java-conformance test-spring
	$(MAKE) test-clients-released
	$(MAKE) test-proxies PROXY_FAULTS=40
	$(MAKE) test-once
	$(MAKE) test-shards
	$(MAKE) test-upgrade UPGRADE_PAIRS=5000
	$(MAKE) test-peers
	$(MAKE) test-ids IDS=1000000000 IDS_SPAN=20m
	$(MAKE) test-disk DISK_CUTS=60 DISK_CUTS_MAJORITY=20 DISK_CUTS_ALL=20 DISK_CORRUPTIONS=400
	$(MAKE) test-net NET_ROUNDS=3
	$(MAKE) test-compose COMPOSE_TIME=10m
	$(MAKE) test-load
	$(MAKE) test-isolation
	$(GO) test -count=1 -timeout 60m -v -run '^TestMachineMatchesModel$$' ./internal/machine -args -machine.commands=$(MODEL_COMMANDS)
	$(GO) test -count=1 -timeout 60m -v -run '^TestRoundTrips$$' ./pkg/idgen -args -idgen.roundtrips=$(ROUND_TRIPS)
	$(MAKE) sim SEEDS=10000
	$(MAKE) sim-same SEEDS=1000
	$(MAKE) sim-long
	$(MAKE) fuzz FUZZTIME=60s

##@ Simulator and fuzzing

sim: ## run SEEDS simulated clusters, starting at SEED
	GOGC=400 $(GO) test -count=1 -timeout 90m -v -run '^TestSeeds$$' ./internal/test/sim -args -sim.seed=$(SEED) -sim.seeds=$(SEEDS)

test-schedules: ## run the Raft core under SEEDS untimed schedules, starting at SEED
	GOGC=400 $(GO) test -count=1 -timeout 90m -v -run '^TestSeeds$$' ./internal/test/explorer -args -explorer.seed=$(SEED) -explorer.seeds=$(SEEDS)

test-states: ## check the states and alerts of jobs and shards against ground truth in STATE_SEEDS simulations each (needs Prometheus)
	COORDD_STATE_SEED=$(STATE_SEED) COORDD_STATE_SEEDS=$(STATE_SEEDS) GOGC=400 internal/test/e2e/prometheus.sh $(GO) test -count=1 -timeout 90m -v \
		-run '^Test(JobStates|ShardStates|CheckReportsViolations)$$' ./internal/test/alertcheck ./internal/test/sim/...

sim-long: ## run long simulations for SIM_MINUTES on one core, starting at a new seed
	GOMAXPROCS=1 GOGC=400 $(GO) test -count=1 -timeout 24h -v -run '^TestLong$$' ./internal/test/sim -args -sim.minutes=$(SIM_MINUTES) -sim.seed=$$(date +%s)000

sim-same: ## run SEEDS simulated clusters twice, starting at SEED: each seed must produce the same trace
	$(GO) test -count=1 -timeout 90m -v -run '^TestSeedIsDeterministic$$' ./internal/test/sim -args -sim.seed=$(SEED) -sim.same=$(SEEDS)

fuzz: ## each fuzz target for FUZZTIME, FUZZJOBS at a time
	$(GO) run ./internal/tools/fuzz -time $(FUZZTIME) -jobs $(FUZZJOBS)

##@ Linters and checks

lint: lint-go lint-vulnerabilities ## the next two targets

# Only the packages with a file that a tag excludes need a second run.
lint-go: untagged = $(sort $(dir $(shell grep -rlE --include='*.go' '^//go:build.*!($(subst $(comma),|,$(TAGS)))' .)))
lint-go: ## gofmt, and vet and staticcheck with all build tags
	@test -z "$$(gofmt -l $$(git ls-files -co --exclude-standard '*.go'))" || { gofmt -l $$(git ls-files -co --exclude-standard '*.go'); echo 'run gofmt'; exit 1; }
	$(GO) vet -tags $(TAGS) ./...
	$(TOOL) staticcheck $(untagged)
	$(TOOL) staticcheck -tags $(TAGS) ./...

# .ci/run reports a step as skipped if a line of its output starts with "SKIPPED: ".
lint-vulnerabilities: ## govulncheck, if its database is reachable
	@out=$$($(TOOL) govulncheck ./... 2>&1); code=$$?; echo "$$out"; \
	case "$$out" in *'fetching vulnerabilities'*) echo 'SKIPPED: the database of govulncheck is unreachable'; code=0;; esac; exit $$code

lint-platforms: ## vet everything for macOS, and the Go client for Windows
	$(GO) build -C tools -o ../.tools/ ./sourcevet
	GOOS=darwin .tools/sourcevet ./...
	GOOS=windows .tools/sourcevet -test=false ./api/... ./pkg/client/...
	cd pkg/client/fencedb && GOOS=windows ../../../.tools/sourcevet -test=false ./...
	cd pkg/client/gocronlock && GOOS=windows ../../../.tools/sourcevet -test=false ./...

lint-modules: $(addprefix lint/,$(MODULES)) ## vet and staticcheck in the nested modules, and tsc and eslint on the console (needs gcc, libsqlite3-dev, tsc, eslint)
	$(GO) build -C tools -o ../.tools/ ./sourcevet
	for m in $(MEDIUM_MODULES); do (cd $$m && GOFLAGS='$(GOFLAGS) -tags=$(MODULE_TAGS)' '$(CURDIR)/.tools/sourcevet' .) || exit; done
	tsc -p internal/daemon/console/page
	NODE_PATH=/usr/share/nodejs eslint --format unix internal/daemon/console/page

# lint/DIR runs vet and staticcheck in the nested module DIR.
$(addprefix lint/,$(MODULES) $(MEDIUM_MODULES) $(LARGE_MODULES)): lint/%:
	check=$$($(TOOL) -n staticcheck) && cd $* && $(GO) vet -tags $(MODULE_TAGS) . && "$$check" -tags $(MODULE_TAGS) .

# Debian's eslint needs NODE_PATH if Node is not Debian's, and its default formatter needs node-chalk.
lint-clients: ## flake8 and eslint on the clients, their tests, and the end-to-end and benchmark programs; mypy and tsc on the clients and the benchmark programs
	flake8 --config clients/python/.flake8 clients/python internal/test/e2e/testdata/clients bench/peers/scripts
	cd clients/python && mypy && mypy ../../bench/peers/scripts/worker.py
	NODE_PATH=/usr/share/nodejs eslint --format unix --ext .cjs,.mjs --no-eslintrc -c clients/js/.eslintrc.json internal/test/e2e/testdata/clients bench/peers/scripts
	tsc -p bench/peers/scripts
	cd clients/js && NODE_PATH=/usr/share/nodejs eslint --format unix --ext .cjs,.mjs . && tsc

# The compiler treats its warnings as errors in every build.
lint-java: ## Checkstyle on the Java client, the starter, their tests, and the end-to-end and benchmark programs (needs JDK 25 and Maven)
	$(MVN) -q -f clients/java checkstyle:check

lint-shell: ## shellcheck on the scripts for CI, benchmarks, releases and packages
	shellcheck .ci/run internal/tools/*.sh bench/peers/*.sh deploy/helm/*.sh clients/versions/*.sh clients/java/*.sh
	shellcheck internal/tools/dist/*.sh deploy/packages/*.sh deploy/systemd/*.sh

lint-workflows: ## actionlint on .github/workflows, with shellcheck if it is installed
	$(GO) tool -modfile=tools/actionlint/go.mod actionlint

check-api: ## apidiff: every public Go module is compatible with each release since 0.3.0 and the commit RELEASED (needs full git history)
	$(GO) build -C tools -o ../.tools/ ./apicheck
	APICHECK=.tools/apicheck internal/tools/check-api.sh $(filter-out $(RELEASED),$(RELEASES)) $(RELEASED)

check-generated: ## check that generate-code changes no file (needs protoc)
	@before=$$(git diff | cksum); $(MAKE) generate-code || exit 1; \
	test "$$(git diff | cksum)" = "$$before" || { echo 'generated files were out of date: see git diff' >&2; exit 1; }

check-static: build ## check that bin/coordd is statically linked (Linux)
	@ldd bin/coordd 2>&1 | grep -qE 'not a dynamic executable|statically linked' || { echo 'bin/coordd is not static' >&2; exit 1; }

check-client-version: ## check that those modules require a recent enough client, and build against it (needs full git history)
	$(GO) build -C tools -o ../.tools/ ./sourcevet
	GO='$(GO)' COMPILE='$(CURDIR)/.tools/sourcevet -test=false' internal/tools/client-version.sh check $(CLIENT_VERSION_NO_BUILD)

##@ End to end and clients

test-e2e: ## check the history of NATS and HTTP clients while a node is killed every 4 s, on each transport; fencing in SQLite; wrong clocks
	$(GO) test -tags e2e -count=1 -timeout 90m -parallel 3 -v -run '^TestEndToEnd($(E2E_RUN))' -skip '$(E2E_SKIP)' ./internal/test/e2e \
	  -args -e2e.duration=$(E2E_DURATION) -e2e.others=$(E2E_OTHERS) -e2e.hammer=$(E2E_HAMMER)
	$(GO) test -tags e2e -count=1 -run '^TestDocumented' ./pkg/client/fence
	$(GO) test -tags e2e -count=1 -run '^TestClocks' ./internal/cli

test-upgrade: ## each release, built from git history, is upgraded node by node under load and rolled back: no operation fails, no lock is lost
	$(GO) test -tags e2e -count=1 -timeout 60m -parallel 5 -v -run '^TestUpgrade' ./internal/test/e2e -args -upgrade.pairs=$(UPGRADE_PAIRS) -upgrade.pace=$(UPGRADE_PACE)

# The suites mostly wait for leases to expire, so two run at a time.
test-clients: ## lint-clients, test-python, test-js and test-languages, then lint-java and test-java (needs Debian packages: see .ci/run)
	$(MAKE) -j2 --output-sync lint-clients test-python test-js test-languages
	$(MAKE) lint-java test-java

test-python: build ## the tests of clients/python, also under uWSGI, gunicorn, gevent, eventlet, Celery and APScheduler
	python3 clients/python/tests/parallel.py

test-js: build ## the tests of clients/js, also bundled by esbuild
	cd clients/js && node --test --test-concurrency=8 test/*.test.mjs $(if $(COORDD_TEST_VERSIONS),test/versions/*.test.mjs)

test-java: build ## the tests of clients/java: the client and the Spring Boot starter (needs a JDK, Maven and openssl)
	$(MVN) -q -f clients/java test

test-java-conformance: build-java ## test-conformance for the Java client
	$(MAKE) test-conformance CLIENT=clients/java/actor.sh

test-spring: build ## the starter on Spring Boot 3; two instances of an application on Spring Boot 3 and 4 run a job through a leader kill and a crash
	$(MVN) -q -f clients/java -P boot3 -Dtest='io.github.coordd.spring.*Test' -Dsurefire.failIfNoSpecifiedTests=false test
	$(GO) test -tags e2e -count=1 -timeout 30m -v -run '^TestJavaSpring' ./internal/test/e2e

test-java-oldest: ## those three targets and Java's part of test-languages on JDK 17 (needs Linux and micromamba)
	clients/versions/run.sh java $(MAKE) test-java test-java-conformance test-spring
	clients/versions/run.sh java $(GO) test -tags e2e -count=1 -timeout 30m -parallel 3 -v -run '^TestClients(Java.*|Certificate.*|Election|Jobs)?$$' ./internal/test/e2e

test-languages: build-java ## Go, Python, JavaScript and Java share a lock, an election and jobs under faults; the scenario table; the safety scenarios; the error table; installation; the documented examples
	$(GO) test -tags e2e -count=1 -timeout 60m -parallel 3 -v -run '^TestClients' -skip '^TestClientsReleased' ./internal/test/e2e -args -e2e.hammer=$(E2E_HAMMER)

# lts has the Python of newest. For the other two, test-fences runs all fence tests.
test-versions: ## test-python, test-js and installation with the pinned runtimes and libraries of HOST_VERSIONS (needs Linux, micromamba and Debian packages: see .ci/run)
ifeq ($(HOST_VERSIONS),lts)
	$(PINNED) $(MAKE) test-js
	cd pkg/client/fencedb && $(PINNED) $(GO) test -tags libsqlite3 -count=1 -parallel 10 -run 'JavaScript|Bank/mjs' .
else
	$(PINNED) $(MAKE) test-python test-js
endif
	$(PINNED) $(GO) test -tags e2e -count=1 -run '^TestClientsInstall$$' ./internal/test/e2e

test-client-sizes: ## Go, asyncio and JavaScript each keep 10,000 locks through a leader kill, and pass 10,000 tasks through a semaphore, with bounded connections, threads and memory
	$(GO) test -tags e2e -count=1 -timeout 60m -v -run '^TestSize' ./internal/test/e2e

# The environment passes the command, which may contain quotes.
test-conformance: export ACTOR = $(or $(CLIENT),$(error set CLIENT to an actor command: see docs/reference/writing-a-client.md))
test-conformance: ## the error table, the scenarios, the safety scenarios and the sizes, only for the actor command CLIENT
	$(GO) test -tags e2e -count=1 -timeout 60m -parallel 3 -v -run '^Test(Clients|SizeOf)$(CONFORMANCE_RUN)' ./internal/test/e2e -args -conformance.client="$$ACTOR"

test-clients-released: ## the clients against the tests and the servers of each release since 0.2.0, and their clients against this server; the oldest supported nats-server (downloads it)
	$(GO) test -tags e2e -count=1 -timeout 60m -v -run '^Test(ClientsReleased|OldestNATS)' ./internal/test/e2e

##@ Nested modules

test-fences: build lint/pkg/client/fencedb ## pkg/client/fencedb on servers that the tests start (needs Debian's postgresql, mariadb-server, redis-server, libsqlite3-dev, libmariadb-dev and sqlite3; micromamba, or python3-venv and npm)
	cd pkg/client/fencedb && $(PINNED) $(HOST_TEST) -tags libsqlite3 -count=1 -timeout 30m -parallel 10 -skip '^TestShards' .

test-fences-sqlite: build ## the part of test-fences that needs no database server
	cd pkg/client/fencedb && $(GO) test -tags libsqlite3 -count=1 -timeout 15m -parallel 10 -skip '^TestShards' . -args -sqlite-only

test-shards: build ## eight workers write 256 shards to PostgreSQL while workers and nodes fail: one owner per shard, no stale write, bounded takeover, contained failures (needs the servers of test-fences, and Prometheus)
	cd pkg/client/fencedb && ../../../internal/test/e2e/prometheus.sh $(GO) test -tags libsqlite3 -count=1 -timeout 15m -v -run '^TestShards' . -args -shards.seed=$(SHARDS_SEED)

test-adapters: lint/pkg/client/gocronlock lint/pkg/client/otelhook lint/examples/goose ## pkg/client/gocronlock, pkg/client/otelhook and examples/goose under the real libraries (needs gcc, libsqlite3-dev)
	cd pkg/client/gocronlock && $(HOST_TEST) -tags libsqlite3 -count=1 -parallel 8 .
	cd pkg/client/otelhook && $(HOST_TEST) -count=1 .
	cd examples/goose && $(HOST_TEST) -tags libsqlite3 -count=1 -parallel 8 .

test-kubelock: lint/pkg/client/kubelock lint/examples/operator ## pkg/client/kubelock under client-go and controller-runtime's manager, with killed, paused and partitioned processes (compiles client-go)
	cd pkg/client/kubelock && $(HOST_TEST) -count=1 -timeout 15m -parallel 8 .
	cd examples/operator && $(HOST_TEST) -count=1 -timeout 15m -parallel 8 .

test-console: lint/internal/daemon/console/browser ## test the web console in Chromium against real nodes, and type-check its scripts (needs chromium and tsc: Debian's node-typescript)
	tsc -p internal/daemon/console/page
	cd internal/daemon/console/browser && $(GO) test -count=1 -timeout 20m .

test-embedded: lint/examples/embedded lint/examples/largevalue ## the modules examples/embedded and examples/largevalue: failover of an embedded node, and recovery of the Raft library
	cd examples/embedded && $(GO) test -count=1 .
	cd examples/largevalue && $(GO) test -count=1 .

test-http3: lint/examples/http3 ## examples/http3: the transport conformance suite and a cluster over HTTP/3
	cd examples/http3 && $(GO) test -count=1 -timeout 15m -parallel 8 .

test-bench-ids: ## bench/ids: other libraries read coordd's UUIDs, and each of its benchmarks runs
	cd bench/ids && $(GO) vet . && $(GO) test -count=1 -timeout 15m -bench . -benchtime 100x .

test-bench-peers: lint/bench/peers ## bench/peers: tests of the driver, and a short run of the cells (Linux; compiles etcd; needs python3, node, a JDK and Maven)
	cd bench/peers && $(GO) test -count=1 -timeout 30m .

test-bench-raft: lint/bench/raft ## bench/raft: each Raft library replicates a short load (Linux)
	cd bench/raft && $(GO) test -count=1 .

##@ Fault injection

test-disk: ## power failures, corruption, and full, failing and stalled disks under real nodes, on ext4 and XFS (needs root, mkfs.ext4, mkfs.xfs, strace, Linux 5.19, full git history)
	$(MAKE) --no-print-directory -k -j $(addprefix disk/,$(DISK_FS))

disk/%:
	internal/test/e2e/disk.sh $* $(GO) test -tags disk -count=1 -timeout 180m -v -run '^TestDisk$$/$(DISK_RUN)' ./internal/test/e2e \
	  -args -disk.fs=$* -disk.seed=$(DISK_SEED) -disk.cuts=$(DISK_CUTS) -disk.cuts-majority=$(DISK_CUTS_MAJORITY) -disk.cuts-all=$(DISK_CUTS_ALL) \
	  -disk.corruptions=$(DISK_CORRUPTIONS) -disk.sync-errors=$(DISK_SYNC_ERRORS) -disk.full=$(DISK_FULL) -disk.stall=$(DISK_STALL) -disk.steps=$(DISK_STEPS)

test-net: ## partitions and gray failures in network namespaces, and a proxy that corrupts traffic (needs root, ip, nft, python3, node, Linux 5.7)
	$(GO) test -tags net -c -o bin/net.test ./internal/test/e2e
	cd internal/test/e2e && ../../../bin/net.test -test.v -test.timeout 170m -test.run '$(NET_RUN)' -test.skip '$(NET_SKIP)' -test.parallel $(NET_PARALLEL) \
	  -net.rounds=$(NET_ROUNDS) -net.seed=$(NET_SEED) -net.budget=$(NET_BUDGET) -net.gray=$(NET_GRAY)

test-peers: ## TCP and UDP peer transports with lost, duplicated, reordered and corrupt datagrams, and hostile traffic
	$(GO) test -tags e2e -count=1 -timeout 60m -v -run '^TestPeers' ./internal/test/e2e -args -lossy.time=$(PEERS_TIME) -lossy.kills=$(PEERS_KILLS) \
	  -hostile.datagrams=$(HOSTILE_DATAGRAMS) -hostile.rate=$(HOSTILE_RATE) -hostile.connections=$(HOSTILE_CONNECTIONS) -hostile.calm=$(HOSTILE_CALM)

test-migration: ## docs/migrate.md under load, from etcd and between clusters: no overlap, no stale write (needs etcd, sqlite3)
	$(GO) test -tags e2e -count=1 -timeout 15m -v -run '^TestMigration' ./internal/test/e2e

test-once: ## run-once jobs while workers and nodes are killed: every key completes once and never starts again
	$(GO) test -tags e2e -count=1 -timeout 60m -v -run '^TestOnce$$' ./internal/test/e2e -args -once.processes=$(ONCE_PROCESSES) -once.keys=$(ONCE_KEYS)

test-ids: ## eight processes, four with the client of 0.5.0, generate IDS IDs without duplicates through kills, pauses, lost and duplicated messages and clock steps (needs full git history)
	$(GO) test -tags e2e -count=1 -timeout 24h -v -run '^TestIDs' ./internal/test/e2e \
	  -args -ids.count=$(IDS) -ids.span=$(IDS_SPAN) -ids.dir='$(IDS_DIR)'

test-load: ## measure a large state, a lagging follower, many commands and sessions, mass expiry, overload and sustained keyed HTTP locks; nothing may be lost
	$(GO) test -tags load -count=1 -timeout 90m -v -run '^TestLoad' ./internal/service -args -load.sessions=$(LOAD_SESSIONS) \
	  -load.locks=$(LOAD_LOCKS) -load.rounds=$(LOAD_ROUNDS) -load.behind=$(LOAD_BEHIND) -load.commands=$(LOAD_COMMANDS)
	$(GO) test -tags load -count=1 -timeout 30m -v -run '^TestLoad' ./internal/test/e2e -args -load.connections=$(LOAD_CONNECTIONS) \
	  -load.joined=$(LOAD_JOINED) -load.keep=$(LOAD_KEEP) -load.storm=$(LOAD_STORM) -load.election=$(LOAD_ELECTION) -load.locks=$(LOAD_LOCKS) -load.rest=$(LOAD_REST) -load.flood=$(LOAD_FLOOD) \
	  -load.holders=$(LOAD_HOLDERS) -load.http-holders=$(LOAD_HTTP_HOLDERS) -load.newcomers=$(LOAD_NEWCOMERS) -load.keyed=$(LOAD_KEYED)

test-isolation: ## one tenant floods each verb and route on a node with the chart's resources; another keeps and acquires locks (needs root)
	$(GO) test -tags e2e -count=1 -timeout 90m -v -run '^TestIsolation$$/($(ISOLATION_RUN))' ./internal/test/e2e \
	  -args -isolation.flood=$(ISOLATION_FLOOD) -isolation.nodes=$(ISOLATION_NODES)

##@ Deployment tests

test-dist: ## check that two builds of the last commit for PLATFORMS are identical (FRESH=1 bypasses Go's cache)
	internal/tools/dist/twice.sh PLATFORMS='$(PLATFORMS)'

test-systemd: build ## check the systemd unit's exposure and, as root, its lifecycle under an isolated systemd
	deploy/systemd/test.sh bin/coordd

# 0.3.0, the last release whose unit keeps the data in /var/lib/private.
DYNAMIC_USER_RELEASE := d2a6e95e

test-packages: ## lint the .deb and the .rpm, then install, upgrade and remove them under an isolated systemd (needs root, systemd, lintian, rpm and full git history)
	$(GO) test -tags e2e -count=1 -run '^TestPackageVersion' ./internal/tools/dist
	src=$$(mktemp -d) && trap 'rm -rf "$$src"' EXIT && git archive $(DYNAMIC_USER_RELEASE) | tar -x -C "$$src" && \
	  $(MAKE) -C "$$src" dist PLATFORMS=linux/$$($(GO) env GOARCH) DIST='$(CURDIR)/bin/packages/old' VERSION=v0.3.0 >/dev/null
	$(MAKE) dist PLATFORMS=linux/$$($(GO) env GOARCH) DIST=bin/packages/new >/dev/null
	deploy/packages/test.sh bin/packages/old bin/packages/new

test-helm: lint/deploy/helm/test ## the Helm chart: lint, strict decoding of many value combinations, and its checks (compiles Helm)
	cd deploy/helm/test && $(GO) test -count=1 -timeout 30m .

test-helm-pods: lint/deploy/helm/test ## the chart's pods under a simulated kubelet: a client keeps its lock through restarts, scaling and Secret changes (needs root, ip)
	cd deploy/helm/test && $(GO) test -tags pods -count=1 -timeout 30m -parallel 6 -run '^TestPods' .

test-helm-apiserver: ## install, scale and roll back the chart on a real kube-apiserver on loopback (needs ETCD; compiles Kubernetes)
	cd deploy/helm/test/apiserver && $(GO) build -o ../../../../bin/kube-apiserver \
	  -ldflags "-s -w -X k8s.io/component-base/version.gitVersion=$$($(GO) list -m -f '{{.Version}}' k8s.io/kubernetes)" k8s.io/kubernetes/cmd/kube-apiserver
	cd deploy/helm/test && $(GO) test -tags apiserver -count=1 -timeout 30m -run '^TestAPIServer' . -args -apiserver=../../../bin/kube-apiserver -etcd='$(ETCD)'

kind: ## the chart on a temporary kind cluster: install, upgrade from RELEASED, scale, back up and restore (needs Docker, kind, jq)
	deploy/helm/kind.sh $(RELEASED)

test-compose: ## the cluster of deploy/compose: containers killed, partitioned, paused and replaced under load (needs a Docker engine)
	MAKE='$(MAKE)' internal/test/e2e/compose.sh $(GO) test -tags compose -count=1 -timeout 60m -v -run '^TestCompose' ./internal/test/e2e \
	  -args -compose.time=$(COMPOSE_TIME) -compose.healthy=$(COMPOSE_HEALTHY)

test-proxies: ## the configurations in deploy/ under nginx and HAProxy: check each rule, then run HTTP callers while nodes with slow disks are killed (needs nginx, haproxy, strace)
	$(GO) test -tags e2e -count=1 -timeout 60m -v -run '^TestProxy' ./internal/test/e2e -args -proxy.faults=$(PROXY_FAULTS)

test-topologies: build-java ## clients in four languages keep their locks through node faults, over a URL list, a DNS name, nginx, HAProxy and a simulated Service (needs root, ip, nft, nginx with its stream module, haproxy, python3, node, a JDK, Maven)
	$(GO) test -tags e2e -count=1 -timeout 30m -v -run '^TestTopologies$$' ./internal/test/e2e

test-alerts: ## a real Prometheus scrapes real nodes: each alert fires on its fault, and rules and dashboards use existing metrics (some need root and strace)
	internal/test/e2e/prometheus.sh $(GO) test -tags e2e -count=1 -timeout 20m -v -run '^TestAlerts' ./internal/test/e2e -args -alerts.faster=$(ALERTS_FASTER)

test-recipes: ## run the manual's crontab, timer and CronJob commands, job upsert and scrape configuration (needs sqlite3, Prometheus, and root for cron)
	internal/test/e2e/prometheus.sh $(GO) test -tags e2e -count=1 -v -run '^TestRecipe' ./internal/test/e2e

test-manual: ## run the manual's deploy, join, backup, restore and upgrade procedures as printed, also with faults, in network namespaces (needs root, ip, strace)
	$(GO) test -tags net -count=1 -timeout 30m -v -run '^TestManual' ./internal/test/e2e

test-changes: ## change users, schedules, quotas and certificates as the manual prints, beside holders and jobs of every client (needs root, ip, nft, python3, node)
	$(GO) test -tags net -count=1 -timeout 20m -v -run '^TestRoutineChanges$$' ./internal/test/e2e

##@ Benchmarks

bench: ## run the package benchmarks
	$(GO) test -run '^$$' -bench . -benchmem ./pkg/raft/... ./pkg/transport/... ./internal/machine/... ./pkg/idgen/... ./pkg/client/...

bench-transport: build ## compare peer transports: heartbeat, throughput, CPU time and a cluster's locks per second
	$(GO) test -run '^$$' -bench 'Heartbeat|Throughput' -count 3 ./pkg/transport/transporttest
	bench/transport.sh

bench-peers: ## compare with etcd and the commit RELEASED, for docs/benchmarks.md (needs python3, node and full git history)
	bench/peers/build.sh $(sort $(RELEASED) $(CLIENT_BASELINE))
	CLIENT_BASELINE=$(CLIENT_BASELINE) ROUNDS=$(BENCH_ROUNDS) bench/peers/measure.sh $(RELEASED) $(BENCH_PARTS)

bench-java: ## compare the Java client with Curator on ZooKeeper (needs a JDK and Maven)
	bench/peers/java.sh full

bench-http: build ## compare the HTTP API with NATS: locks, reads and IDs per second, and CPU time
	cd bench/peers && $(GO) build -o ../../bin/peerbench .
	bin/peerbench -systems coordd-nats,coordd-http -runs 3 -dur 1s -warm 500ms -cells lock/1,lock/64,get/1,get/64,id/1,id/64

bench-footprint: build ## compare size, startup time and idle memory with etcd
	cd bench/peers && CGO_ENABLED=0 $(GO) build -trimpath -ldflags '-s -w' -o ../../bin/etcd ./cmd/etcdnode
	cd bench/peers && $(GO) run ./cmd/footprint -coordd ../../bin/coordd -etcd ../../bin/etcd

bench-shards: ## measure balance, moves, settling time, idle traffic and rolling restarts of shard groups
	$(GO) test -tags load -run '^$$' -bench Shards -benchtime 5x -timeout 20m ./internal/protocol/shard

bench-console: ## measure search latency and the cost of an open console with 100,000 locks (needs chromium)
	cd internal/daemon/console/browser && $(GO) test -tags load -count=1 -timeout 20m -v -run '^TestConsoleCost$$' .

bench-ids: ## compare ID generation with google/uuid, xid, ulid and others (medians of IDS_RUNS runs)
	cd bench/ids && $(GO) run . -runs $(IDS_RUNS)

bench-raft: ## compare the Raft library with hashicorp/raft, dragonboat and the library of RAFT_COMMITS (Linux)
	bench/raft/build.sh $(RAFT_COMMITS)
	bin/raft/raftbench -systems "$$(printf '%s,' coordd $(addprefix coordd@,$(RAFT_COMMITS)))dragonboat,hashicorp-wal,hashicorp-bolt" $(RAFT_FLAGS)

bench-fences: build ## compare transactions with and without a fencing token check
	cd pkg/client/fencedb && $(GO) test -tags libsqlite3 -run '^$$' -bench . -benchtime 300x -count 3 .

##@ Release

set-version: ## write the version TO, such as 1.2.3, to the file VERSION, the clients and the chart
	$(GO) run ./internal/tools/version set '$(TO)'

set-client-version: ## make the modules in pkg/client/*/ require the client of HEAD, which must be on main
	GO='$(GO)' internal/tools/client-version.sh set

dist: build ## static binaries of PLATFORMS in dist/, with archives, .deb and .rpm packages, single-file clients, JARs, SBOMs and checksums, reproducibly
	@rm -rf $(DIST) && mkdir -p $(DIST)/extra/completions
	@for p in $(PLATFORMS); do GOOS=$${p%/*} GOARCH=$${p#*/} $(BUILD) -o $(DIST)/coordd-$${p%/*}-$${p#*/} ./cmd/coordd || exit 1; done
	@for s in bash zsh fish; do bin/coordd completion $$s > $(DIST)/extra/completions/coordd.$$s || exit 1; done
	@bin/coordd man $(DIST)/extra/man >/dev/null
	@nfpm=$$($(GO) tool -modfile=tools/nfpm/go.mod -n nfpm) && $(GO) run ./internal/tools/dist -version $(VERSION) -out $(DIST) \
	  -nfpm "$$nfpm" -add .=$(DIST)/extra $(foreach p,$(PLATFORMS),$(DIST)/coordd-$(subst /,-,$(p)))
	@rm -r $(DIST)/extra
	@if $(HAS_JAVA); then $(MAKE) --no-print-directory dist-java; else echo 'SKIPPED: the JARs need Maven and a JDK 17 or later'; fi

# A JAR records the modes of its files, so the build uses a copy with fixed modes.
dist-java: ## add the JARs of the Java client and the starter to DIST, with sources, Javadoc and POMs (needs a JDK and Maven)
	@rm -rf bin/java && mkdir -p bin/java $(DIST) && tar -c --exclude target -C clients/java . | tar -x -C bin/java && chmod -R u=rwX,go=rX bin/java
	@umask 022 && $(MVN) -q -f bin/java -P dist -Dmaven.test.skip package
	@cp bin/java/*/target/coordd-*.jar $(DIST) && v=$$(cat VERSION) && cp bin/java/pom.xml $(DIST)/coordd-parent-$$v.pom && \
	  for m in client spring-boot-starter; do cp bin/java/$$m/pom.xml $(DIST)/coordd-$$m-$$v.pom || exit 1; done
	@cd $(DIST) && shasum -a 256 *.jar *.pom | tee -a SHA256SUMS

chart: ## package the Helm chart into DIST, for the image IMAGE:VERSION (compiles Helm)
	@rm -rf bin/chart && mkdir -p bin && cp -R deploy/helm/coordd bin/chart
	sed 's|^  repository: coordd$$|  repository: $(IMAGE)|' deploy/helm/coordd/values.yaml > bin/chart/values.yaml
	@grep -qxF '  repository: $(IMAGE)' bin/chart/values.yaml
	cd deploy/helm/test && $(GO) tool helm package ../../../bin/chart --app-version $(VERSION) --destination $(abspath $(DIST))

# Image tags, charts and clients use the version without the tag's "v".
number = $(VERSION:v%=%)
registry = $(or $(REGISTRY),$(error set REGISTRY to a registry and namespace, such as ghcr.io/coordd))

# npm's file name would be the same as the chart's.
dist-clients: ## add the Python wheel and source archive and the npm package to dist/ (needs python3-build and npm)
	@rm -rf bin/clients && mkdir -p bin/clients $(DIST) && cp -R clients/python bin/clients/
	$(PYTHON) -m build --no-isolation --outdir $(DIST) bin/clients/python
	cd bin/clients && npm pack ../../clients/js
	mv bin/clients/coordd-*.tgz $(DIST)/coordd-js-$$(cat VERSION).tgz

release: ## at a release tag, build every artifact in dist/; the chart refers to the image in REGISTRY
	$(GO) run ./internal/tools/version check '$(VERSION)'
	@test "$$(git describe --tags --dirty --match '$(VERSION)')" = '$(VERSION)' || { echo 'cannot release: this is not a clean checkout of the tag $(VERSION)' >&2; exit 1; }
	@$(HAS_JAVA) || { echo 'cannot release: the JARs need Maven and a JDK 17 or later' >&2; exit 1; }
	$(MAKE) dist
	$(MAKE) dist-clients
	$(MAKE) chart VERSION=$(number) IMAGE=$(registry)/coordd
	cd dist && shasum -a 256 coordd* > SHA256SUMS

push-image: ## push the Linux binaries of `make release` as the multi-platform image REGISTRY/coordd (needs buildah)
	internal/tools/dist/push-image.sh $(registry)/coordd $(number) dist/coordd-$(VERSION)-linux-*.tar.gz

push-chart: ## push the chart of `make release` to REGISTRY/charts (compiles Helm)
	cd deploy/helm/test && $(GO) tool helm push ../../../dist/coordd-$(number).tgz oci://$(registry)/charts
