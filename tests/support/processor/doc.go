// Package processor tells how much processor time this process has used, for benchmarks and for rates that must not
// depend on what else the machine does.
package processor
