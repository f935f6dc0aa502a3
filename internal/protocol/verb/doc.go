// Package verb describes every request type of the protocol, with one static row per verb.
//
// Subscriptions, permissions, metric labels, pass-through HTTP routes with their OpenAPI entries,
// and the subject table in docs/protocol.md derive from the rows. The package imports only api/ and
// internal/protocol/version, so both clients and servers can use it.
//
// # Add a verb
//
// job.forget is a small example. A read skips steps 3 and 4.
//
//  1. api/coordd/v1/coordd.proto: add the request and reply messages, and run `make generate`.
//  2. table.go: add a row. Since is the constant of the next release in package version, and a write
//     in a namespace needs an Effect. The gateway rejects the verb while the cluster lacks it. List an
//     audited verb in docs/audit.md and in TestOperatorActionsAreAudited.
//  3. internal/machine/kinds.go: add a kind and its row, with the same constant as its version, so
//     that the leader rejects the command until the upgrade is finished. Set adds if the Effect is Adds.
//  4. The primitive's file in internal/machine, such as job.go: add the body type, its codec and the
//     apply function. New state also needs snapshot records (see package machine). Add the kind to
//     scaling/operations.go, workload_test.go and testdata/downgrade-reviewed.txt there, and to
//     quota_reserves_test.go unless it adds state. Rewrite the sample (see CONTRIBUTING.md).
//  5. The primitive's file in internal/service/handler: bind the row with bindCommand or bindRead.
//  6. The primitive's file in pkg/client: add the method. If Client.hasVerb is false, send quota.get,
//     whose response announces the version limit. Fail with [UntilFinished] if the verb is still missing.
//  7. The parent command's file in internal/cli, such as job.go: add and register the subcommand, with
//     an example and argument completion. Call rolling.Require before a write. If the verb succeeds
//     for an unknown name, add its reply to describesNothing, so that the command names its namespace.
//
// Then describe the fields in coordd.proto, and the release in docs/reference/versions.md and
// the changelog. Run `make generate` again for the reference tables, and `make test test-slow`. Tests
// fail if a verb lacks a handler, if a row is incomplete, or if a verb and its kind disagree. Other
// tests name the lists of test cases that lack the verb, such as the floods of `make test-isolation`.
package verb
