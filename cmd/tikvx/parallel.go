package main

import (
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// mostParallel is the limit of tikvx.Parallel. The flag checks it before a command asks its question.
const mostParallel = 64

// parallelFlag is the flag --parallel of jobs over a range; 0 if it is not given.
type parallelFlag int

// add declares the flag. Its help begins with the condition under which it applies.
func (p *parallelFlag) add(cmd *cobra.Command, condition string) {
	help := fmt.Sprintf("%swork in `N` regions at a time, %d at most (default 8)", condition, mostParallel)
	cmd.Flags().Var(p, "parallel", help)
}

// option is nil for the default.
func (p *parallelFlag) option() tikvx.RangeOption {
	if *p == 0 {
		return nil
	}
	return tikvx.Parallel(int(*p))
}

// Set implements pflag.Value.
func (p *parallelFlag) Set(text string) error {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > mostParallel {
		return fmt.Errorf("not a number from 1 to %d", mostParallel)
	}
	*p = parallelFlag(n)
	return nil
}

// String implements pflag.Value.
func (p *parallelFlag) String() string { return strconv.Itoa(int(*p)) }

// Type implements pflag.Value.
func (*parallelFlag) Type() string { return "int" }
