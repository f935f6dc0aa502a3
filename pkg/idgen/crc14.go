package idgen

// CRC-14/GSM: width 14, polynomial x^14 + x^13 + x^5 + x^3 + x^2 + 1, initial value 0, not
// reflected, result inverted. The generator has a constant term, so the CRC detects every burst
// error of up to 14 bits. This includes one wrong character or two transposed adjacent characters
// in a UUID string.
const (
	crcPoly = 0x202d
	crcMask = 0x3fff
	crcBits = 114 // number of UUID bits that the checksum covers
)

// crcTables holds the remainder contributed by each value of each of the 15 covered bytes. A CRC is
// linear, so the total is the XOR of these remainders and the lookups are independent.
var crcTables = makeCRCTables()

func makeCRCTables() (t [15][256]uint16) {
	for pos := range t {
		for v := range 256 {
			var r uint16
			for bit := pos * 8; bit < crcBits; bit++ {
				in := uint16(0)
				if bit < pos*8+8 {
					in = uint16(v>>(7-bit%8)) & 1
				}
				r = crcStep(r, in)
			}
			t[pos][v] = r
		}
	}
	return t
}

// crcStep shifts one input bit into the remainder.
func crcStep(r, in uint16) uint16 {
	top := r>>13&1 ^ in
	r = r << 1 & crcMask
	if top != 0 {
		r ^= crcPoly
	}
	return r
}

// crc14 returns the checksum of the first 114 bits of the UUID with halves hi and lo. The last 14
// bits of lo are ignored.
func crc14(hi, lo uint64) uint16 {
	return crcUpper(hi) ^ crcNumber(hi, lo) ^ crcRest(lo)
}

// crcUpper, crcNumber and crcRest return the contributions of the first 40 bits, the next 32 bits
// and the remaining covered bits. crcRest includes the final inversion. The checksum is the XOR of
// all three.
func crcUpper(hi uint64) uint16 {
	t := &crcTables
	return t[0][hi>>56] ^ t[1][hi>>48&0xff] ^ t[2][hi>>40&0xff] ^ t[3][hi>>32&0xff] ^ t[4][hi>>24&0xff]
}

func crcNumber(hi, lo uint64) uint16 {
	t := &crcTables
	return t[5][hi>>16&0xff] ^ t[6][hi>>8&0xff] ^ t[7][hi&0xff] ^ t[8][lo>>56]
}

func crcRest(lo uint64) uint16 {
	t := &crcTables
	return t[9][lo>>48&0xff] ^ t[10][lo>>40&0xff] ^ t[11][lo>>32&0xff] ^
		t[12][lo>>24&0xff] ^ t[13][lo>>16&0xff] ^ t[14][lo>>8&0xc0] ^ crcMask
}
