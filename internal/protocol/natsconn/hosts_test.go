package natsconn

import "testing"

func TestInHosts(t *testing.T) {
	t.Parallel()
	const hosts = "# a table\n127.0.0.1\tlocalhost\n::1 six both\n127.0.1.1 h1.example.org H1 # its own\n10.0.0.1 both h1\nbroken h9\n::1 h1\n"
	for name, want := range map[string]string{"h1": "127.0.1.1", "H1.example.org.": "127.0.1.1", "both": "10.0.0.1", "six": "::1", "its": "invalid IP", "h9": "invalid IP", "h2": "invalid IP"} {
		if got := InHosts(hosts, name); got.String() != want {
			t.Errorf("%s: %v, want %s", name, got, want)
		}
	}
}
