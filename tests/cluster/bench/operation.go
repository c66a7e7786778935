package main

// operation is a benchmarked operation with its callers and its numbers of concurrent calls.
type operation struct {
	name          string
	callers       callers
	concurrencies []int
}

// callers says how a program makes its calls. client-go records its metrics with all of them.
type callers int

const (
	// workers are long-lived goroutines that call in a loop, without deadlines or metrics.
	workers callers = iota
	// requests have a new goroutine and a deadline for each call.
	requests
	// service is requests with Prometheus metrics.
	service
)

func (c callers) String() string { return [...]string{"workers", "requests", "service"}[c] }

// command returns the command of tests/support/workload/measure that measures with these callers.
func (c callers) command() string {
	if c == workers {
		return "run"
	}
	return "spawn"
}

var (
	txnOperations = []operation{
		{"snapshot-get", workers, []int{1, 32, 256}},
		{"txn-get", workers, []int{1, 32, 256}},
		{"txn-put", workers, []int{1, 32, 256}},
		{"txn-put-fast", workers, []int{1, 32, 256}},
		{"lock", workers, []int{32}},
		{"batchget-100", workers, []int{1, 32, 256}},
		{"scan-10000", workers, []int{1, 8}},
		{"view", workers, []int{256}},
		{"view", requests, []int{256}},
		{"view", service, []int{32, 256, 4096}},
		{"view-16", service, []int{256}},
		{"newest-get", service, []int{256}},
		{"newest-get-16", service, []int{256}},
		{"update", service, []int{32, 256}},
		{"update-existing", service, []int{256}},
		{"update-pessimistic", service, []int{256}},
		{"batch-counter", service, []int{256}},
	}
	rawOperations = []operation{
		{"raw-get", workers, []int{1, 32, 256}},
		{"raw-put", workers, []int{1, 32, 256}},
		{"raw-put-unordered", workers, []int{1, 32, 256}},
		{"raw-batchget-100", workers, []int{1, 32}},
		{"raw-get", service, []int{32, 256}},
		{"raw-get-16", service, []int{256}},
		{"raw-put-default", service, []int{1, 32, 256}},
		{"raw-put-hot", service, []int{256}},
		{"raw-delete", service, []int{256}},
		{"raw-put-16", service, []int{256}},
	}
	// limitOperations lists the operations that the minimal loop in tests/peer/limit supports.
	limitOperations = []string{"snapshot-get", "txn-get", "txn-put-fast", "raw-get", "raw-put", "raw-put-unordered"}
)
