package main

import (
	"errors"

	"github.com/spf13/cobra"

	"github.com/tikvx/tikvx"
)

// addIgnoreFeeds adds the flag with which a restore may separate a feed's key from its effects.
func addIgnoreFeeds(cmd *cobra.Command, ignores *bool) {
	cmd.Flags().BoolVar(ignores, "ignore-feeds", false,
		"restore a feed's key without its effects, or the reverse;\nthe feed must then be rebuilt")
}

// noteBlockingFeed names the feed that has blocked a restore, if err has one.
func (t *target) noteBlockingFeed(err error, keys *keyFlags) {
	if e, ok := errors.AsType[*tikvx.Error](err); ok && e.Code == tikvx.ErrBlocked && e.Key != nil {
		t.note("the key of the feed is %s", keys.quote(e.Key))
	}
}
