package machine

// lowestPortableDomain is the lowest ID domain whose UUIDs all fit MariaDB's UUID type. MariaDB rejects a version 8 UUID
// whose octet 8 is 0x80. That octet holds the variant, the number's low four bits and the domain's top two bits, so a
// lower domain produces it for every 16th number.
const lowestPortableDomain = 1 << 14

// NewDomain maps a random number to the domain of a new cluster: 16,384 to 32,767. Higher domains are left to restores.
func NewDomain(random uint16) uint16 { return lowestPortableDomain + random%lowestPortableDomain }
