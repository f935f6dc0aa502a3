package main

import (
	"fmt"
	"io/fs"
	"regexp"
	"strings"
)

var (
	moduleImport  = regexp.MustCompile(`(?m)^from \.(?: import )?(\w+)`)
	omittedImport = regexp.MustCompile(`(?m)^( *)from (?:\.\w*|__future__) import (?:\([^)]*\)|.*)`)
	functionStart = regexp.MustCompile(`^( *)(?:async )?def (\w+)`)
	signatureEnd  = regexp.MustCompile(`:( \.\.\.)?( +#.*)?$`)
	yieldKeyword  = regexp.MustCompile(`\byield\b`)
)

func readPython(clients fs.FS) (map[string]any, error) {
	sources, err := readSources(clients, "python/coordd/*.py")
	if err != nil {
		return nil, err
	}
	modules := make(map[string]string) // a template visits the keys in order
	for _, s := range sources {
		if strings.Contains(s.Text, "'''") {
			return nil, fmt.Errorf("%s contains ''', which would end its string: use double quotes", s.Name)
		}
		modules[strings.TrimSuffix(s.Name, ".py")] = s.Text
	}
	var declarations []string
	seen := make(map[string]bool)
	var declare func(name string)
	declare = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		for _, match := range moduleImport.FindAllStringSubmatch(modules[name], -1) {
			declare(match[1])
		}
		declarations = append(declarations, pythonDeclarations(modules[name])...)
	}
	declare("__init__")
	return map[string]any{"Modules": modules, "Declarations": declarations}, nil
}

// pythonDeclarations returns the lines of a module that a type checker needs, for a scope that all
// modules share.
func pythonDeclarations(module string) []string {
	module = omittedImport.ReplaceAllString(module, "${1}pass")
	module = strings.ReplaceAll(module, "_args.", "")
	var lines, kept []string
	for line := range strings.SplitSeq(module, "\n") {
		if line != "" && line != "pass" {
			lines = append(lines, line)
		}
	}
	for len(lines) > 0 {
		match := functionStart.FindStringSubmatch(lines[0])
		if match == nil {
			kept = append(kept, lines[0])
			lines = lines[1:]
			continue
		}
		body := 1
		for body < len(lines) && !signatureEnd.MatchString(lines[body-1]) {
			body++
		}
		indent := match[1] + "    "
		end := body
		for end < len(lines) && strings.HasPrefix(lines[end], indent) {
			end++
		}
		// A constructor declares attributes, and a yield changes the type of its function.
		needsBody := match[2] == "__init__" || yieldKeyword.MatchString(strings.Join(lines[body:end], "\n"))
		if needsBody || body == end {
			kept = append(kept, lines[:end]...)
		} else {
			kept = append(kept, lines[:body]...)
			kept = append(kept, indent+"...")
		}
		lines = lines[end:]
	}
	return kept
}
