// Command version keeps the release number in the file VERSION and its copies in agreement. Run it
// in the repository root:
//
//	version set 1.2.3      write the number to VERSION and to every copy
//	version check          fail if a copy differs from VERSION
//	version check v1.2.3   also fail unless the sources are ready to be released under that tag
package main
