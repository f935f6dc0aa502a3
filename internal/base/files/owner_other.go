//go:build !unix

package files

import "io/fs"

func ownerOf(fs.FileInfo) (int, bool) { return 0, false }

func groupOf(fs.FileInfo) (int, bool) { return 0, false }

func checkModify(string) error { return nil }
