// Package judge compares simtest.Exhaust with an independent enumeration. A seed draws a small program, an interpreter
// that shares no code with the simulator lists its outcomes, and each complete search must give exactly that set.
//
//	GOGC=300 go test ./tests/judge -v -run Outcomes -timeout 0 -programs 2000 -first 1
//
// The package also checks the table of anomalies in docs/guarantees.md.
package judge
