//go:build e2e

package e2e

import (
	"context"
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv"
)

// pinnedVersions is "oldest" or "newest" under clients/versions/run.sh, and otherwise empty.
var pinnedVersions = os.Getenv("COORDD_TEST_VERSIONS")

// buildPython returns a Python with pip, setuptools and wheel, so packages build without a registry.
func buildPython() string {
	if pinnedVersions != "" {
		return "python3"
	}
	return "/usr/bin/python3"
}

// clientVersion returns the version that both clients must report.
func clientVersion(t *testing.T) string {
	return strings.TrimSpace(shell{t: t, dir: testenv.Root(t)}.read("VERSION"))
}

// shell runs commands in a directory.
type shell struct {
	t   *testing.T
	dir string
	env []string // added to the test's environment
}

// output runs a command and returns its stdout.
func (s shell) output(name string, args ...string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir, cmd.Env, cmd.Stderr = s.dir, append(os.Environ(), s.env...), &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%s %q: %v\n%s%s", name, args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// in returns a shell with the same environment in a new directory.
func (s shell) in(t *testing.T) shell { return shell{t, t.TempDir(), s.env} }

func (s shell) write(name, text string) {
	testenv.Must(s.t, os.WriteFile(filepath.Join(s.dir, name), []byte(text), 0o600))
}

// path returns the only path that matches pattern.
func (s shell) path(pattern string) string {
	s.t.Helper()
	paths, err := filepath.Glob(filepath.Join(s.dir, pattern))
	if err != nil || len(paths) != 1 {
		s.t.Fatalf("%s matches %q, want one file (error: %v)", pattern, paths, err)
	}
	return paths[0]
}

// read returns the only file that matches pattern.
func (s shell) read(pattern string) string {
	s.t.Helper()
	text, err := os.ReadFile(s.path(pattern))
	testenv.Must(s.t, err)
	return string(text)
}

// copyTree copies paths of the working tree to the shell's directory, without ignored files.
func (s shell) copyTree(paths ...string) {
	root := shell{t: s.t, dir: testenv.Root(s.t)}
	files := root.output("git", append([]string{"ls-files", "-co", "--exclude-standard", "--"}, paths...)...)
	root.output("cp", append([]string{"-P", "--parents", "-t", s.dir}, strings.Split(files, "\n")...)...)
}

// TestClientsInstall installs each client outside the checkout in every documented way, offline.
// The installed client acquires a lock with the settings in the environment.
func TestClientsInstall(t *testing.T) {
	t.Parallel()
	c := newCluster(t, buildBinary(t), 1)
	c.start(c.Members...)
	repo := shell{t, t.TempDir(), []string{
		"COORDD_HTTP_URL=" + c.HTTPURLs(), "PYTHONPATH=", "NODE_PATH=",
		"PIP_NO_CACHE_DIR=1", "PIP_DISABLE_PIP_VERSION_CHECK=1",
		"npm_config_offline=true", "npm_config_audit=false", "npm_config_update_notifier=false",
		"npm_config_cache=" + t.TempDir(), "GIT_CONFIG_GLOBAL=" + os.DevNull,
	}}
	repo.env = append(repo.env, c.Profile.Env(c.Profile.App)...)
	repo.copyTree("clients", "package.json", "LICENSE", "README.md", "go.mod", "Makefile", "VERSION")
	repo.output("git", "init", "-q")
	repo.output("git", "add", ".")
	repo.output("git", "-c", "user.name=test", "-c", "user.email=test@example.invalid", "commit", "-qm", "Add clients")
	gitURL := "git+file://" + repo.dir

	installs := map[string]func(shell){
		"pip from a wheel": func(s shell) {
			s.output(buildPython(), "-m", "pip", "wheel", "--no-index", "--no-build-isolation", repo.dir+"/clients/python")
			installPython(s, "pip", s.path("coordd-*-py3-none-any.whl"))
		},
		"pip from git": func(s shell) { installPython(s, "pip", gitURL+"#subdirectory=clients/python") },
		"Python folder": func(s shell) {
			s.output("cp", "-r", repo.dir+"/clients/python/coordd", ".")
			usePython(s)
		},
		"npm from a tarball": func(s shell) {
			s.output("npm", "pack", repo.dir+"/clients/js")
			installJavaScript(s, "npm", "./coordd-"+clientVersion(t)+".tgz")
		},
		"npm from git": func(s shell) { installJavaScript(s, "npm", gitURL) },
		"JavaScript folder": func(s shell) {
			s.output("cp", "-r", repo.dir+"/clients/js", "coordd")
			checkNodePackage(s, "coordd")
			useJavaScript(s, "./coordd/coordd.mjs", "./coordd/coordd.cjs", "./coordd/fencedb.cjs")
		},
	}
	if pinnedVersions != "" {
		maps.Copy(installs, releaseInstalls(repo, gitURL))
	}
	for name, install := range installs {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			install(repo.in(t))
		})
	}
}

// pipInstall installs into the shell's directory with pip or uv.
func pipInstall(s shell, tool string, args ...string) {
	args = append([]string{"pip", "install", "--no-build-isolation", "--target", "."}, args...)
	if tool == "uv" {
		s.output("uv", append(args, "--no-cache", "--python", buildPython())...)
	} else {
		s.output(buildPython(), append([]string{"-m"}, args...)...)
	}
}

func installPython(s shell, tool, source string) {
	pipInstall(s, tool, "--no-index", source)
	version := strings.Replace(clientVersion(s.t), "-rc.", "rc", 1) // normalized as in PEP 440
	info := "coordd-" + version + ".dist-info"
	for line := range strings.Lines(s.read(info + "/METADATA")) {
		if strings.HasPrefix(line, "Requires-Dist") && !strings.Contains(line, "extra ==") {
			s.t.Errorf("the package has %q, want no dependency outside an extra", line)
		}
	}
	checkLicence(s, s.output("find", info, "-name", "LICENSE")) // the directory depends on setuptools
	usePython(s)
}

// installJavaScript installs and uses the package with npm or pnpm.
func installJavaScript(s shell, tool, source string) {
	s.write("package.json", "{}")
	npmAdd(s, tool, source)
	manifests := s.output("find", "node_modules", "-name", "package.json", "-not", "-path", "*/coordd/*")
	if manifests != "" {
		s.t.Errorf("%s also installed %q, want no dependency", tool, manifests)
	}
	checkNodePackage(s, "node_modules/coordd")
	useJavaScript(s, "coordd", "coordd", "coordd/fencedb")
	checkTypeScript(s)
}

func npmAdd(s shell, tool string, source string) {
	flags := map[string][]string{
		"npm":  {"--allow-git=root"}, // required since npm 12
		"pnpm": {"--offline", "--store-dir=.store", "--config.cache-dir=.cache"},
	}
	s.output(tool, append([]string{"add", source}, flags[tool]...)...)
}

func checkLicence(s shell, file string) {
	root := shell{t: s.t, dir: testenv.Root(s.t)}
	if s.read(file) != root.read("LICENSE") {
		s.t.Errorf("the installed %s differs from the repository's, want a copy", file)
	}
}

// usePython acquires a lock with the package in the shell's directory.
func usePython(s shell) {
	s.read("coordd/py.typed")
	s.write("use.py", `import coordd, coordd.fencedb
with coordd.connect_from_env(timeout=60) as client, client.lock("installed") as lock:
    print(coordd.__version__, lock.fence > 0)
`)
	// -S hides site-packages, so only the standard library is available.
	if got, want := s.output("python3", "-S", "use.py"), clientVersion(s.t)+" True"; got != want {
		s.t.Errorf("use.py printed %q, want %q", got, want)
	}
}

func checkNodePackage(s shell, dir string) {
	var manifest struct {
		Version      string
		Dependencies map[string]string
	}
	testenv.Must(s.t, json.Unmarshal([]byte(s.read(dir+"/package.json")), &manifest))
	if manifest.Version != clientVersion(s.t) || len(manifest.Dependencies) > 0 {
		s.t.Errorf("package.json has %+v, want version %s and no dependencies", manifest, clientVersion(s.t))
	}
	checkLicence(s, dir+"/LICENSE")
}

// useJavaScript acquires a lock from an ES module and from a CommonJS module.
func useJavaScript(s shell, imported, required, fencedb string) {
	const use = `
const client = connectFromEnv({ timeout: 60 })
client.withLock('installed', async (_, lock) => console.log(lock.fence > 0n)).then(() => client.close())
`
	s.write("use.mjs", "import { connectFromEnv } from '"+imported+"'\nimport '"+fencedb+"'"+use)
	s.write("use.cjs", "const { connectFromEnv } = require('"+required+"')\nrequire('"+fencedb+"')"+use)
	for _, program := range []string{"use.mjs", "use.cjs"} {
		// Node 18 cannot require an ES module; later versions must not hide that.
		args := []string{program}
		if s.output("node", "-p", "process.features.require_module") == "true" {
			args = []string{"--no-experimental-require-module", program}
		}
		if got := s.output("node", args...); got != "true" {
			s.t.Errorf("%s printed %q, want true", program, got)
		}
	}
}

// checkTypeScript verifies that tsc finds the installed types for both module systems.
func checkTypeScript(s shell) {
	const use = `import { connect } from 'coordd'
import 'coordd/fencedb'
export const fence: Promise<bigint> = connect().lock('a').then(lock => lock.fence)
// @ts-expect-error a name is a string
connect().lock(1)
`
	s.write("types.mts", use)
	s.write("types.cts", use)
	s.output("tsc", "--noEmit", "--strict", "--skipDefaultLibCheck", "--target", "es2022", "--module", "node16",
		"types.mts", "types.cts")
}
