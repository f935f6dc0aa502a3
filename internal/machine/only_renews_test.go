package machine

import "testing"

func TestOnlyRenews(t *testing.T) {
	t.Parallel()
	keepalive := Command{Kind: KindSessionKeepalive, Namespace: "ns", Session: 7}
	tick, closing := Command{Kind: KindTick}, Command{Kind: KindSessionClose, Namespace: "ns", Session: 7}
	for name, c := range map[string]struct {
		commands []Command
		want     bool
	}{
		"keepalives and a tick":    {[]Command{keepalive, tick, keepalive}, true},
		"a close":                  {[]Command{closing}, false},
		"a close after keepalives": {[]Command{keepalive, keepalive, closing}, false},
	} {
		data, err := EncodeCommands(c.commands)
		if err != nil {
			t.Fatal(err)
		}
		if got := OnlyRenews(data); got != c.want {
			t.Errorf("OnlyRenews(%s) = %v, want %v", name, got, c.want)
		}
		for n := range len(data) {
			if OnlyRenews(data[:n]) {
				t.Errorf("OnlyRenews(%d bytes of %s) = true, want false", n, name)
			}
		}
	}
}
