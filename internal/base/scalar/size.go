package scalar

import (
	"errors"
	"math/big"
	"regexp"
	"strconv"
	"strings"
)

var (
	errSize      = errors.New("must be a size, such as 65536, 64KiB, 32MB or 1.5GiB")
	errSizeComma = errors.New("must not contain a comma, which is ambiguous: write 1.5GB or 1500MB")
	errSizeSplit = errors.New("must be a whole number of bytes, or have a unit, as in 1.5GiB")
	errSizeRange = errors.New("must be less than 8EiB")
)

// sizePattern captures the number, its exponent, the unit's prefix and the i of a binary unit. The
// bounds keep the arithmetic cheap for any input.
var sizePattern = regexp.MustCompile(
	`^([+-]?(?:` + digitGroups + `(?:\.[0-9]*)?|\.[0-9]+))(e\+?[0-9]{1,2})?(?:([kmgtpe])(i?)b?|b|bytes?)?$`)

const (
	sizePrefixes = "kmgtpe"
	longestSize  = 256
)

// Size parses a number of bytes. The units k, M, G, T, P and E are powers of 1000, and Ki, Mi, Gi,
// Ti, Pi and Ei are powers of 1024, as in Kubernetes. A unit may end with B. Case and spaces do not
// matter, so 32m means 32MB. The result is exact, except that a part of a byte rounds up.
func Size(text string) (int64, error) {
	text = strings.ToLower(strings.Join(strings.Fields(text), ""))
	if len(text) > longestSize {
		return 0, errSize
	}
	match := sizePattern.FindStringSubmatch(text)
	if match == nil {
		if strings.Contains(text, ",") {
			return 0, errSizeComma
		}
		return 0, errSize
	}
	number, exponent, prefix, binary := match[1], match[2], match[3], match[4]
	if strings.Contains(number, ".") && prefix+exponent == "" { // 1.000 may be meant as 1000
		return 0, errSizeSplit
	}
	size, ok := new(big.Rat).SetString(strings.ReplaceAll(number, "_", "") + exponent)
	if !ok || size.Sign() < 0 {
		return 0, errSize
	}
	base := big.NewRat(1000, 1)
	if binary != "" {
		base = big.NewRat(1024, 1)
	}
	if prefix != "" {
		for range strings.Index(sizePrefixes, prefix) + 1 {
			size.Mul(size, base)
		}
	}
	bytes := new(big.Int).Quo(size.Num(), size.Denom())
	if !size.IsInt() {
		bytes.Add(bytes, big.NewInt(1))
	}
	if !bytes.IsInt64() {
		return 0, errSizeRange
	}
	return bytes.Int64(), nil
}

// SizeText formats a size exactly, in the largest unit that divides the size. Size parses the result.
func SizeText(bytes int64) string {
	for _, unit := range []struct {
		name  string
		bytes int64
	}{
		{"TiB", 1 << 40}, {"TB", 1e12}, {"GiB", 1 << 30}, {"GB", 1e9}, {"MiB", 1 << 20}, {"MB", 1e6}, {"KiB", 1 << 10},
	} {
		if bytes >= unit.bytes && bytes%unit.bytes == 0 {
			return strconv.FormatInt(bytes/unit.bytes, 10) + unit.name
		}
	}
	return strconv.FormatInt(bytes, 10)
}
