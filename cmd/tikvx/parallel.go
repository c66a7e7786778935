package main

import (
	"cmp"
	"fmt"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// maxParallel is the limit of tikvx.Parallel. The flag checks it too, so that an invalid value fails before the
// confirmation prompt.
const maxParallel = 64

// defaultParallel is the default of --parallel.
const defaultParallel = 8

// parallelFlag is the flag --parallel of the commands that process a key range. It is 0 if the flag is not set.
type parallelFlag int

// add declares the flag. condition says when the flag applies, and is the start of its help text.
func (p *parallelFlag) add(cmd *cobra.Command, condition string) {
	help := fmt.Sprintf("%sprocess `N` regions concurrently, %d at most (default %d)", condition, maxParallel,
		defaultParallel)
	cmd.Flags().Var(p, "parallel", help)
}

// option returns the flag as a range option, or nil if the flag is not set.
func (p *parallelFlag) option() tikvx.RangeOption {
	if *p == 0 {
		return nil
	}
	return tikvx.Parallel(int(*p))
}

// admin returns the client's Admin, with the flag's value or its default.
func (p *parallelFlag) admin(db *tikvx.Client) *tikvx.Admin {
	return db.Admin().WithParallel(cmp.Or(int(*p), defaultParallel))
}

// Set implements pflag.Value.
func (p *parallelFlag) Set(text string) error {
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxParallel {
		return fmt.Errorf("not a number from 1 to %d", maxParallel)
	}
	*p = parallelFlag(n)
	return nil
}

// String implements pflag.Value.
func (p *parallelFlag) String() string { return strconv.Itoa(int(*p)) }

// Type implements pflag.Value.
func (*parallelFlag) Type() string { return "int" }
