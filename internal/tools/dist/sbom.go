package main

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"runtime/debug"
	"strings"
	"time"
)

// bom is the subset of a CycloneDX 1.6 bill of materials (ECMA-424,
// https://cyclonedx.org/docs/1.6/json/) that a Go binary's build information can fill. The serial
// number is omitted because it would differ in every build.
type bom struct {
	Schema       string       `json:"$schema"`
	Format       string       `json:"bomFormat"`
	SpecVersion  string       `json:"specVersion"`
	Version      int          `json:"version"`
	Metadata     metadata     `json:"metadata"`
	Components   []component  `json:"components"`
	Dependencies []dependency `json:"dependencies"`
}

type metadata struct {
	Timestamp string    `json:"timestamp"` // commit time
	Component component `json:"component"`
}

type component struct {
	Ref        string      `json:"bom-ref"`
	Type       string      `json:"type"`
	Name       string      `json:"name"`
	Version    string      `json:"version"`
	Hashes     []hash      `json:"hashes,omitempty"`
	Licenses   []license   `json:"licenses,omitempty"`
	PURL       string      `json:"purl"`
	Properties []property  `json:"properties,omitempty"`
	Components []component `json:"components,omitempty"`
}

type hash struct {
	Algorithm string `json:"alg"`
	Content   string `json:"content"`
}

type license struct {
	License struct {
		ID string `json:"id"`
	} `json:"license"`
}

type property struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

type dependency struct {
	Ref       string   `json:"ref"`
	DependsOn []string `json:"dependsOn,omitempty"`
}

// makeBOM lists the modules in a binary's build information. The standard library is listed as a
// component of the program, so that scanners report its vulnerabilities too.
func makeBOM(info *debug.BuildInfo, version string, built time.Time, program []byte) ([]byte, error) {
	main := newComponent("application", info.Main.Path, version)
	main.Name = "coordd"
	sum := sha256.Sum256(program)
	main.Hashes = []hash{{"SHA-256", hex.EncodeToString(sum[:])}}
	main.Licenses = make([]license, 1)
	main.Licenses[0].License.ID = "Apache-2.0"
	for _, key := range []string{"GOOS", "GOARCH", "CGO_ENABLED", "vcs.revision", "vcs.modified"} {
		if v := setting(info, key); v != "" {
			main.Properties = append(main.Properties, property{"coordd:build:" + key, v})
		}
	}
	std := newComponent("library", "std", strings.TrimPrefix(info.GoVersion, "go"))
	main.Components = []component{std}
	doc := bom{
		Schema:      "http://cyclonedx.org/schema/bom-1.6.schema.json",
		Format:      "CycloneDX",
		SpecVersion: "1.6",
		Version:     1,
		Metadata:    metadata{built.Format(time.RFC3339), main},
		Components:  []component{},
	}
	uses := dependency{Ref: main.Ref, DependsOn: []string{std.Ref}}
	for _, m := range info.Deps {
		if m.Replace != nil {
			m = m.Replace
		}
		c := newComponent("library", m.Path, m.Version)
		if err := c.setSum(m.Sum); err != nil {
			return nil, err
		}
		doc.Components = append(doc.Components, c)
		uses.DependsOn = append(uses.DependsOn, c.Ref)
	}
	doc.Dependencies = []dependency{uses}
	var out bytes.Buffer
	enc := json.NewEncoder(&out)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "  ")
	err := enc.Encode(doc)
	return out.Bytes(), err
}

func newComponent(kind, module, version string) component {
	// A + in a version is encoded as %2B.
	purl := "pkg:golang/" + strings.ToLower(module) + "@" + url.QueryEscape(version)
	return component{Ref: purl, Type: kind, Name: module, Version: version, PURL: purl}
}

// setSum records the module's go.sum hash: the SHA-256 of the list of its files' hashes.
func (c *component) setSum(sum string) error {
	text, ok := strings.CutPrefix(sum, "h1:")
	raw, err := base64.StdEncoding.DecodeString(text)
	if !ok || err != nil || len(raw) != sha256.Size {
		return fmt.Errorf("module %s has an invalid checksum %q: build from published modules", c.Name, sum)
	}
	c.Hashes = []hash{{"SHA-256", hex.EncodeToString(raw)}}
	return nil
}
