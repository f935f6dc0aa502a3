package scalar

import (
	"math"
	"strings"
	"testing"
)

func TestSizeIsExact(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]int64{
		// Releases up to 0.4.0 accept these forms.
		"0": 0, "-0": 0, "+5": 5, "010": 10, "1 000": 1000, "64KiB": 64 << 10, "10 mib": 10 << 20, "1GIB": 1 << 30,
		"9223372036854775807": math.MaxInt64,

		"32B": 32, "32 bytes": 32, "32k": 32e3, "32KB": 32e3, "32Ki": 32 << 10,
		"32M": 32e6, "32m": 32e6, "32MB": 32e6, "32mb": 32e6, "32\u00a0MB\r": 32e6, "32Mi": 32 << 20,
		"1.5GiB": 3 << 29, ".5G": 5e8, "2.G": 2e9, "2TB": 2e12, "1Pi": 1 << 50, "1E": 1e18, "7EiB": 7 << 60,
		"1_000_000": 1e6, "129e6": 129e6, "1.5e+3": 1500, "0.1k": 100, "08.5k": 8500,
		"1.1KiB": 1127, "0.0001k": 1, "9.007199254740993P": 1<<53 + 1, "9.223372036854775807E": math.MaxInt64,
	} {
		got, err := Size(text)
		if got != want || err != nil {
			t.Errorf("Size(%q) returned %d, %v, want %d", text, got, err, want)
		}
		if again, err := Size(SizeText(want)); again != want || err != nil {
			t.Errorf("Size(%q) returned %d, %v, want %d", SizeText(want), again, err, want)
		}
	}
}

func TestSizeErrorNamesCause(t *testing.T) {
	t.Parallel()
	for want, texts := range map[error][]string{
		errSize:      {"", "MB", "-1", "-1MB", "0x10", "1/2", "1.2.3MB", "32Mbit", "32iB", "1e-3", "1G500M", strings.Repeat("1", 999)},
		errSizeComma: {"1,5GB", "1,000", "1,000,000"},
		errSizeSplit: {"1.5", "1.000", "1.5B"},
		errSizeRange: {"8EiB", "9223372036854775808", "9.2233720368547758071E", "1e99"},
	} {
		for _, text := range texts {
			if got, err := Size(text); err != want {
				t.Errorf("Size(%.30q) returned %d, %v, want the error %q", text, got, err, want)
			}
		}
	}
}

func TestVariablesDifferFromPasswords(t *testing.T) {
	t.Parallel()
	type result struct{ has, mayHave bool }
	for want, texts := range map[result][]string{
		{true, true}: {"$ADMIN_PASSWORD", "${pw}", "${PW:-x}", "$(cat /run/pw)", "$(POD_NAME)", "`cat pw`", "%SECRET%",
			"{{ vault_pw }}", "team-$TEAM/*", "nats://u:$PW@host"},
		{false, true}: {"$admin_password", "$ecret"},
		{false, false}: {"", "$", "pa$$word", "US$5", "Outer$Inner", "x${!", "a$(b", "100%", "$ecret!",
			"$2a$10$N9QO8U.OickgxZMRZoMyeIjZAgcfl7p92ldGxad68LJZdL17lhWy2"},
	} {
		for _, text := range texts {
			if got := (result{HasVariable(text), MayHaveVariable(text)}); got != want {
				t.Errorf("HasVariable and MayHaveVariable of %q returned %v, want %v", text, got, want)
			}
		}
	}
}
