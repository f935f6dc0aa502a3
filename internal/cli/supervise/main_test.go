package supervise

import (
	"os"
	"testing"

	"github.com/coordd/coordd/internal/test/testenv/clitest"
)

func TestMain(m *testing.M) {
	clitest.Main(m, map[string]func(){
		"fakelock": runFakeLock,
		"watchdog": func() {
			if err := RunWatchdog(os.Stdin, os.Args[1]); err != nil {
				panic(err)
			}
		},
	})
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
