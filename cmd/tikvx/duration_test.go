package main

import (
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

func TestDurationsHaveDays(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"0": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "-1.5h": -90 * time.Minute, "0d": 0,
		"7d": 7 * day, "1.5d": 36 * time.Hour, "1d12h": 36 * time.Hour, "-1d12h": -36 * time.Hour, "106751d": 106751 * day,
	} {
		d, err := parseDuration(text)
		require.NoError(t, err, text)
		require.Equal(t, want, d, text)
	}
	for _, text := range []string{"", "7", "d", ".d", "1d1", "1d-1h", "1h1d", "1d1d", "7days", "106752d", "106751d24h"} {
		_, err := parseDuration(text)
		require.Error(t, err, text)
	}
}

func TestEveryDurationFlagTakesDays(t *testing.T) {
	found := 0
	var visit func(*cobra.Command)
	visit = func(cmd *cobra.Command) {
		for _, flag := range flagsOf(cmd.LocalFlags().VisitAll) {
			if flag.Value.Type() == "duration" {
				require.NoError(t, flag.Value.Set("7d"), "%s --%s", cmd.CommandPath(), flag.Name)
				found++
			}
		}
		for _, sub := range cmd.Commands() {
			visit(sub)
		}
	}
	visit(rootCommand(&target{}))
	require.Greater(t, found, 7)
}

// flagsOf returns the flags that a flag set's method VisitAll visits.
func flagsOf[Flag any](visitAll func(func(Flag))) (flags []Flag) {
	visitAll(func(f Flag) { flags = append(flags, f) })
	return flags
}
