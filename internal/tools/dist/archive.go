package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// makeArchive returns a reproducible tar.gz of files under one directory. Entries are sorted, owned
// by root and share one timestamp.
func makeArchive(folder string, at time.Time, contents []file) ([]byte, error) {
	contents = slices.Clone(contents)
	slices.SortFunc(contents, func(a, b file) int { return strings.Compare(a.name, b.name) })
	var out bytes.Buffer
	zip, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return nil, err
	}
	w := tar.NewWriter(zip)
	for i, f := range contents {
		if i > 0 && contents[i-1].name == f.name {
			return nil, fmt.Errorf("duplicate file %s", f.name)
		}
		header := &tar.Header{
			Typeflag: tar.TypeReg,
			Name:     folder + "/" + f.name,
			Size:     int64(len(f.data)),
			Mode:     f.mode,
			ModTime:  at,
			Uname:    "root",
			Gname:    "root",
			Format:   tar.FormatUSTAR,
		}
		if err := w.WriteHeader(header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	err = errors.Join(w.Close(), zip.Close()) // closing flushes the archive
	return out.Bytes(), err
}
