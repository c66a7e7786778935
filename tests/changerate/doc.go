// Package changerate measures how watches and backups catch up with stores that commit tens of thousands of changes a
// second. The stores' change feeds are a model that generates the commits, in virtual time. The simulator serves PD and
// all other requests.
//
// Rates and buffers are divided by a scale, which leaves all times equal. On Linux, tests also charge the
// measured CPU time, and the time of a slow disk. Run the benchmark with
//
//	go test ./tests/changerate -v -full
package changerate
