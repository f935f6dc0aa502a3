// Package alertcheck compares the shipped alert rules with what a simulation expects. The product's
// collector produces the series, and promtool evaluates the rules.
package alertcheck
