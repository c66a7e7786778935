package main

import (
	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// unorderedFlag is the flag --unordered of the commands "put", "del" and "load".
type unorderedFlag bool

func (u *unorderedFlag) add(cmd *cobra.Command) {
	cmd.Flags().BoolVar((*bool)(u), "unordered", false,
		"let a raw write take effect twice, or after newer writes of its key; this\n"+
			"costs the store less, and is only for keys that are written once")
}

func (u unorderedFlag) check(raw bool) error {
	if bool(u) && !raw {
		return usageError("--unordered needs --raw: transactions are always ordered")
	}
	return nil
}

// options returns the options of the raw view that the flag selects.
func (u unorderedFlag) options() []tikvx.RawOption {
	if u {
		return []tikvx.RawOption{tikvx.Unordered()}
	}
	return nil
}
