package server

import (
	"cmp"
	"errors"
	"testing"
)

func TestErrorsNameFieldsButKeepCommandsAndValues(t *testing.T) {
	for text, want := range map[string]string{
		"--peers: set --insecure (--data-dir)":                  `Config.Peers: set Config.Settings["insecure"] (Config.DataDir)`,
		"run `coordd pki issue --name a`":                       "",
		`invalid value "--name" in /a--name/--join for --force`: "",
	} {
		cause := errors.New(text)
		want = cmp.Or(want, text)
		if got := withFieldNames(cause); got.Error() != want || !errors.Is(got, cause) {
			t.Errorf("withFieldNames returned %q, want %q with the same cause", got, want)
		}
	}
}
