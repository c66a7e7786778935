module github.com/tikvx/tikvx/tests/support/workload

go 1.27
