package main

import (
	"embed"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"text/template"
)

//go:embed *.tmpl
var templates embed.FS

// source is one module of a client.
type source struct{ Name, Text string }

// singleFileClients builds the files that users vendor from the repository's clients directory.
// The modules keep their text and their scopes, so the files behave as the packages do.
func singleFileClients(clients fs.FS, version string) ([]file, error) {
	var outputs []file
	for _, client := range []struct {
		name string
		read func(fs.FS) (map[string]any, error)
	}{{"coordd.d.mts", readTypeScript}, {"coordd.mjs", readJavaScript}, {"coordd.py", readPython}} {
		fields, err := client.read(clients)
		if err != nil {
			return nil, fmt.Errorf("build %s: %w", client.name, err)
		}
		fields["Version"] = version
		layout, err := template.ParseFS(templates, client.name+".tmpl")
		if err != nil {
			return nil, err
		}
		var text strings.Builder
		if err := layout.Execute(&text, fields); err != nil {
			return nil, err
		}
		outputs = append(outputs, file{name: client.name, data: []byte(text.String())})
	}
	return outputs, nil
}

// readSources returns the files that match each pattern, sorted by name.
func readSources(clients fs.FS, patterns ...string) ([]source, error) {
	var sources []source
	for _, pattern := range patterns {
		names, err := fs.Glob(clients, pattern)
		if err != nil {
			return nil, err
		}
		if len(names) == 0 {
			return nil, fmt.Errorf("no file matches %s", pattern)
		}
		for _, name := range names {
			data, err := fs.ReadFile(clients, name)
			if err != nil {
				return nil, err
			}
			sources = append(sources, source{path.Base(name), string(data)})
		}
	}
	return sources, nil
}

var (
	libraryImport = regexp.MustCompile(`(?m)^import (\w+) from '\./lib/(.*)'`)
	entryImport   = regexp.MustCompile(`(?m)^import .*'\./coordd\.[cm]js'.*\n`)
	entryComment  = regexp.MustCompile(`\A(//.*\n)+`)
)

func readJavaScript(clients fs.FS) (map[string]any, error) {
	modules, err := readSources(clients, "js/lib/*.cjs")
	if err != nil {
		return nil, err
	}
	// The single file has no entry point for the adapter, which needs OpenTelemetry.
	modules = slices.DeleteFunc(modules, func(module source) bool { return module.Name == "otel.cjs" })
	entries, err := joinEntries(clients, "js/coordd.mjs", "js/fencedb.mjs")
	entries = libraryImport.ReplaceAllString(entries, "const $1 = loadModule('./$2')")
	return map[string]any{"Modules": modules, "Entries": entries}, err
}

func readTypeScript(clients fs.FS) (map[string]any, error) {
	entries, err := joinEntries(clients, "js/coordd.d.cts", "js/fencedb.d.cts")
	return map[string]any{"Entries": entries}, err
}

// joinEntries merges entry points into one module.
func joinEntries(clients fs.FS, names ...string) (string, error) {
	entries, err := readSources(clients, names...)
	var text strings.Builder
	for _, entry := range entries {
		text.WriteString(entryComment.ReplaceAllString(entry.Text, ""))
	}
	return entryImport.ReplaceAllString(text.String(), ""), err
}
