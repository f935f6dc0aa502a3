package main

import "github.com/coordd/coordd/pkg/client"

// A file of its own, which build.sh leaves out for a commit whose client lacks the option.
func init() { followerReads = []client.Option{client.WithFollowerReads()} }
