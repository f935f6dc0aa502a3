package natsconn

import "testing"

func TestIsBrokenIP(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{
		"": false, "10.0.0.1": false, "::1": false, "::ffff:10.0.0.1": false, "fe80::1%eth0": false, "n1": false, "n1.example.org": false, "1a": false, "7.example.": false,
		"10.0.0": true, "10.0.0.256": true, "010.0.0.1": true, "10.0.0.1.": false, "10.0.0.1.2": true, "10": true, "n1.7": true, "0x0a000001": true, "10.0.0.0X1": true, "0xyz": false, "n0x1": false,
	} {
		if got := IsBrokenIP(host); got != want {
			t.Errorf("%q: %v, want %v", host, got, want)
		}
	}
}

func TestIsBareIPv6(t *testing.T) {
	t.Parallel()
	for address, want := range map[string]bool{
		"::1": true, "::1:4222": true, "2001:db8::1:4222": true, "fe80::1%eth0:4222": true, "::ffff:10.0.0.1": true,
		"": false, "[::1]:4222": false, "a:1": false, "a:1|b:2": false, "n1:8410:n2": false,
	} {
		if got := IsBareIPv6(address); got != want {
			t.Errorf("%q: %v, want %v", address, got, want)
		}
	}
}

func TestIsLoopback(t *testing.T) {
	t.Parallel()
	for host, want := range map[string]bool{
		"127.0.0.1": true, "127.9.9.9": true, "::1": true, "::ffff:127.0.0.1": true, "localhost": true, "LocalHost.": true,
		"": false, "0.0.0.0": false, "::": false, "10.0.0.1": false, "localhost.example": false, "127.0.0.1:1": false,
	} {
		if got := IsLoopback(host); got != want {
			t.Errorf("%q: %v, want %v", host, got, want)
		}
	}
}
