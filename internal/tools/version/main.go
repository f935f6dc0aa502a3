package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// number matches the versions that Go, npm, PyPI, Helm, dpkg and RPM all accept and sort alike.
var number = regexp.MustCompile(`^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-rc\.[1-9]\d*)?$`)

// A location is a line that contains the version, which the pattern's only group matches.
type location struct{ file, pattern string }

// locations lists the source, and then the copies. Package managers read the copies straight from a
// clone, so a build step cannot generate them.
var locations = []location{
	{"VERSION", `^(.+)$`},
	{"package.json", `^  "version": "(.*)",$`},
	{"clients/js/package.json", `^  "version": "(.*)",$`},
	{"clients/python/pyproject.toml", `^version = "(.*)"$`},
	{"clients/python/coordd/__init__.py", `^__version__ = "(.*)"$`},
	{"clients/java/pom.xml", `^  <version>(.*)</version>$`},
	{"clients/java/client/pom.xml", `^    <version>(.*)</version>$`},
	{"clients/java/spring-boot-starter/pom.xml", `^    <version>(.*)</version>$`},
	{"bench/peers/java/worker/pom.xml", `^    <version>(.*)</version>$`},
	{"docs/java.md", `coordd-client</artifactId>\n  <version>(.*)</version>$`},
	{"deploy/helm/coordd/Chart.yaml", `^version: (.*)$`},
	{"deploy/helm/coordd/Chart.yaml", `^appVersion: "(.*)"$`},
}

func main() {
	var err error
	switch args := os.Args[1:]; {
	case len(args) == 2 && args[0] == "set":
		err = set(".", args[1])
	case len(args) == 1 && args[0] == "check":
		_, err = check(".")
	case len(args) == 2 && args[0] == "check":
		err = checkTag(".", args[1])
	default:
		fmt.Fprintln(os.Stderr, "usage: version set VERSION | check [TAG]")
		os.Exit(2)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "version:", err)
		os.Exit(1)
	}
}

// read returns the version at the location, and the file's text before and after it.
func (l location) read(root string) (before, version, after string, err error) {
	data, err := os.ReadFile(filepath.Join(root, l.file))
	if err != nil {
		return "", "", "", err
	}
	text := string(data)
	found := regexp.MustCompile("(?m)"+l.pattern).FindAllStringSubmatchIndex(text, -1)
	if len(found) != 1 {
		return "", "", "", fmt.Errorf("%s has %d lines that match %s, want 1", l.file, len(found), l.pattern)
	}
	start, end := found[0][2], found[0][3]
	return text[:start], text[start:end], text[end:], nil
}

func validate(version string) error {
	if !number.MatchString(version) {
		return fmt.Errorf("invalid version %q: must have the form 1.2.3 or 1.2.3-rc.1", version)
	}
	return nil
}

func set(root, version string) error {
	if err := validate(version); err != nil {
		return err
	}
	for _, l := range locations {
		before, _, after, err := l.read(root)
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(root, l.file), []byte(before+version+after), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// check returns the version, and an error for each copy that differs.
func check(root string) (string, error) {
	_, expected, _, err := locations[0].read(root)
	if err != nil {
		return "", err
	}
	errs := []error{validate(expected)}
	for _, l := range locations[1:] {
		_, got, _, err := l.read(root)
		if err == nil && got != expected {
			err = fmt.Errorf("%s has version %s, but VERSION has %s: run `make set-version TO=%[3]s`",
				l.file, got, expected)
		}
		errs = append(errs, err)
	}
	return expected, errors.Join(errs...)
}

func checkTag(root, tag string) error {
	version, err := check(root)
	if err != nil {
		return err
	}
	if tag != "v"+version {
		return fmt.Errorf("cannot release %q: VERSION has %s, so release a clean checkout of the tag v%[2]s",
			tag, version)
	}
	if strings.Contains(version, "-rc.") {
		return nil // the changelog has no sections for release candidates
	}
	changelog, err := os.ReadFile(filepath.Join(root, "CHANGELOG.md"))
	if err != nil {
		return err
	}
	if heading := "## " + version; !slices.Contains(strings.Split(string(changelog), "\n"), heading) {
		return fmt.Errorf("cannot release %q: CHANGELOG.md needs the heading %q, without \"(unreleased)\"", tag, heading)
	}
	return nil
}
