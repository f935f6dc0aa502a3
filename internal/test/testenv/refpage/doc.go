// Package refpage builds the generated pages in docs/reference and checks that they are current.
//
// Each page has one test, named TestReference…, in the package that owns its data. The test fails
// if the page is stale, and rewrites the page instead if COORDD_UPDATE_DOCS is set.
package refpage
