// Command dist packages coordd binaries for release. For each binary it writes an SBOM (CycloneDX
// JSON) and an archive with the binary, licences and extra files. With -nfpm, it also writes a
// .deb and an .rpm for each Linux binary. It always writes the single-file Python and JavaScript
// clients. The last output is the list of checksums.
//
// The output is reproducible: it contains only the commit's timestamp, no file owners, and entries
// sorted by name.
//
// Run it in the repository root, from which it packs the documents:
//
//	dist -version v1.2.3 -out dist -add man=dist/extra/man dist/coordd-linux-amd64 …
package main
