//go:build e2e

package e2e

import (
	"os"
	"strings"
)

// releaseInstalls builds the packages of a release, and returns the installations that need the
// tools of clients/versions/run.sh. Only the Python extra is downloaded from a registry.
func releaseInstalls(repo shell, gitURL string) map[string]func(shell) {
	log := repo.output("sh", "-c", "make dist-clients PYTHON=python3 2>&1")
	// An installation from git builds with the latest setuptools, which removes deprecated features.
	if pinnedVersions == "newest" && strings.Contains(log, "deprecated") {
		repo.t.Errorf("make dist-clients reported a deprecation, want none:\n%s", log)
	}
	wheel := repo.path("dist/*.whl")
	sdist := repo.path("dist/*.tar.gz")
	tarball := repo.path("dist/*.tgz")
	pins := repo.path("clients/versions/" + pinnedVersions + "/requirements.txt")

	installs := map[string]func(shell){}
	for _, tool := range []string{"pip", "uv"} {
		installs[tool+" from a wheel"] = func(s shell) { installPython(s, tool, wheel) }
		installs[tool+" from an sdist"] = func(s shell) { installPython(s, tool, sdist) }
		installs[tool+" from git"] = func(s shell) { installPython(s, tool, gitURL+"#subdirectory=clients/python") }
		installs[tool+" with OpenTelemetry"] = func(s shell) {
			pipInstall(s, tool, "--constraint", pins, wheel+"[otel]")
			usePythonAdapter(s)
		}
	}
	for _, tool := range []string{"npm", "pnpm"} {
		for name, source := range map[string]string{"a tarball": tarball, "git": gitURL} {
			installs[tool+" from "+name] = func(s shell) {
				installJavaScript(s, tool, source)
				s.output("tar", "-czf", "api.tgz", "-C", os.Getenv("NODE_PATH")+"/@opentelemetry", "api")
				npmAdd(s, tool, "./api.tgz")
				useJavaScriptAdapter(s)
			}
		}
	}
	return installs
}

const adapterSpans = "coordd.acquire\ncoordd.hold"

// usePythonAdapter traces a lock with only the API of OpenTelemetry.
func usePythonAdapter(s shell) {
	s.write("spans.py", `import coordd, coordd.otel
from opentelemetry import trace

class Printer(trace.NoOpTracer, trace.TracerProvider):
    def get_tracer(self, *args, **options):
        return self

    def start_span(self, name, *args, **options):
        print(name)
        return trace.INVALID_SPAN

trace.set_tracer_provider(Printer())
with coordd.connect_from_env(timeout=60, hook=coordd.otel.hook()) as client, client.lock("installed"):
    pass
`)
	if got := s.output("python3", "-S", "spans.py"); got != adapterSpans {
		s.t.Errorf("spans.py printed %q, want %q", got, adapterSpans)
	}
}

// useJavaScriptAdapter does the same from an ES module and from a CommonJS module.
func useJavaScriptAdapter(s shell) {
	const use = `
function startSpan(name) {
  console.log(name)
  return api.trace.wrapSpanContext(api.INVALID_SPAN_CONTEXT)
}
api.trace.setGlobalTracerProvider({ getTracer: () => ({ startSpan }) })
const client = connectFromEnv({ timeout: 60, hook: hook() })
client.withLock('installed', () => {}).then(() => client.close())
`
	s.write("spans.mjs", `import * as api from '@opentelemetry/api'
import { connectFromEnv } from 'coordd'
import { hook } from 'coordd/otel'`+use)
	s.write("spans.cjs", `const api = require('@opentelemetry/api')
const { connectFromEnv } = require('coordd')
const { hook } = require('coordd/otel')`+use)
	for _, program := range []string{"spans.mjs", "spans.cjs"} {
		if got := s.output("node", program); got != adapterSpans {
			s.t.Errorf("%s printed %q, want %q", program, got, adapterSpans)
		}
	}
}
