package main

import (
	"crypto/sha256"
	"debug/buildinfo"
	"errors"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// packed lists the repository files in every archive, in the format of -add.
var packed = []string{
	"LICENSE=LICENSE", "README.md=README.md", "CHANGELOG.md=CHANGELOG.md", "SECURITY.md=SECURITY.md",
	"docs=docs", "systemd/README.md=deploy/systemd/README.md",
	"systemd/coordd.service=deploy/systemd/coordd.service",
	"systemd/coordd.yaml=deploy/systemd/coordd.yaml", "systemd/tls.conf=deploy/systemd/tls.conf",
	"systemd/setup.sh=deploy/systemd/setup.sh", "systemd/clear-node.sh=deploy/systemd/clear-node.sh",
	"systemd/install-node.sh=deploy/systemd/install-node.sh",
	"systemd/edit-schedule.sh=deploy/systemd/edit-schedule.sh",
	"systemd/install-users.sh=deploy/systemd/install-users.sh",
	"systemd/install-certificates.sh=deploy/systemd/install-certificates.sh",
}

func main() {
	version := flag.String("version", "", "version to package")
	out := flag.String("out", "dist", "output directory for archives, SBOMs and checksums")
	nfpm := flag.String("nfpm", "", "absolute path of nfpm; if empty, no packages are built")
	var added files
	flag.Var(&added, "add", "NAME=FILE: add FILE, or a directory's contents, to every archive as NAME")
	flag.Parse()
	for _, p := range packed {
		if err := added.Set(p); err != nil {
			fmt.Fprintln(os.Stderr, "dist:", err)
			os.Exit(1)
		}
	}
	if *version == "" {
		fmt.Fprintln(os.Stderr, "usage: dist -version VERSION [-out DIR] [-nfpm PATH] [-add NAME=FILE]... [BINARY]...")
		os.Exit(2)
	}
	clients, err := singleFileClients(os.DirFS("clients"), *version)
	if err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
	if err := pack(*version, *out, *nfpm, added, flag.Args(), clients...); err != nil {
		fmt.Fprintln(os.Stderr, "dist:", err)
		os.Exit(1)
	}
}

// unknownTime is used if the build recorded no commit. It is the earliest date that all archive
// formats support.
var unknownTime = time.Date(1980, 1, 1, 0, 0, 0, 0, time.UTC)

func pack(version, out, nfpm string, added files, binaries []string, clients ...file) error {
	var sums []string
	for _, client := range clients {
		if err := os.WriteFile(filepath.Join(out, client.name), client.data, 0o644); err != nil {
			return err
		}
		sums = append(sums, client.checksumLine())
	}
	for _, binary := range binaries {
		created, err := packOne(version, out, nfpm, added, binary)
		if err != nil {
			return fmt.Errorf("%s: %w", binary, err)
		}
		sums = append(sums, created...)
	}
	slices.SortFunc(sums, func(a, b string) int { return strings.Compare(a[64:], b[64:]) })
	text := strings.Join(sums, "")
	fmt.Print(text)
	return os.WriteFile(filepath.Join(out, "SHA256SUMS"), []byte(text), 0o644)
}

// packOne writes a binary's SBOM, archive and packages, and returns the SHA256SUMS lines of these
// files and of the binary.
func packOne(version, out, nfpm string, added files, binary string) (sums []string, err error) {
	info, err := buildinfo.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	program, err := os.ReadFile(binary)
	if err != nil {
		return nil, err
	}
	built, err := builtAt(info)
	if err != nil {
		return nil, err
	}
	name := filepath.Base(binary)
	bom, err := makeBOM(info, version, built, program)
	if err != nil {
		return nil, err
	}
	notices, err := readNotices(info)
	if err != nil {
		return nil, err
	}
	contents := append(relink(added, setting(info, "vcs.revision")), file{name: "coordd", data: program, mode: 0o755},
		file{name: "coordd.cdx.json", data: bom, mode: 0o644},
		file{name: "THIRD-PARTY-LICENSES", data: notices, mode: 0o644})
	folder := strings.Replace(name, "coordd-", "coordd-"+version+"-", 1)
	archive, err := makeArchive(folder, built, contents)
	if err != nil {
		return nil, err
	}
	outputs := []file{
		{name: name, data: program},
		{name: name + ".cdx.json", data: bom},
		{name: folder + ".tar.gz", data: archive},
	}
	if nfpm != "" && setting(info, "GOOS") == "linux" {
		p, err := newPackager(nfpm, version)
		if err != nil {
			return nil, err
		}
		packages, err := p.build(setting(info, "GOARCH"), built, contents)
		if err != nil {
			return nil, err
		}
		outputs = append(outputs, packages...)
	}
	for _, created := range outputs {
		if created.name != name {
			if err := os.WriteFile(filepath.Join(out, created.name), created.data, 0o644); err != nil {
				return nil, err
			}
		}
		sums = append(sums, created.checksumLine())
	}
	return sums, nil
}

// builtAt is the time of the commit that a binary was built from.
func builtAt(info *debug.BuildInfo) (time.Time, error) {
	text := setting(info, "vcs.time")
	if text == "" {
		return unknownTime, nil
	}
	at, err := time.Parse(time.RFC3339, text)
	return at.UTC(), err
}

func setting(info *debug.BuildInfo, key string) string {
	for _, s := range info.Settings {
		if s.Key == key {
			return s.Value
		}
	}
	return ""
}

// file is one file of an archive.
type file struct {
	name string
	data []byte
	mode int64
	from string // path in the repository, or "" if generated
}

func (f file) checksumLine() string { return fmt.Sprintf("%x  %s\n", sha256.Sum256(f.data), f.name) }

// files holds the values of -add.
type files []file

func (f *files) String() string { return "" }

// Set implements flag.Value.
func (f *files) Set(s string) error {
	name, from, ok := strings.Cut(s, "=")
	if !ok {
		return errors.New("must be NAME=FILE")
	}
	return filepath.WalkDir(from, func(at string, d os.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		below, err := filepath.Rel(from, at)
		if err != nil {
			return err
		}
		data, err := os.ReadFile(at)
		*f = append(*f, file{
			name: path.Join(name, filepath.ToSlash(below)),
			data: data,
			mode: 0o644,
			from: filepath.ToSlash(filepath.Clean(at)),
		})
		return err
	})
}
