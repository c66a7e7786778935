// Package exhaust compares simtest.Exhaust with an independent enumeration. A seed draws a small program, an
// interpreter that shares no code with the simulator lists its outcomes, and each complete search must give exactly
// that set.
//
//	GOGC=300 go test ./tests/exhaust -v -run DrawnPrograms -timeout 0 -programs 2000 -first 1
//
// That is "make judge", which runs nightly.
//
// WaitingPrograms in place of DrawnPrograms checks Bounds.Thorough, on programs with locks, leases, TTLs, sleeps,
// deadlines and late writes. With "go run ./cmd/simtest" in place of "go test", the searches begin without times.
//
// The package also checks the table of anomalies in docs/guarantees.md.
package exhaust
