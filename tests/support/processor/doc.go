// Package processor reports this process's CPU time, for benchmarks and rates that must not depend on the machine's
// load.
package processor
