package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestDestructiveCommandsAreSuggestedOnlyForOneTypo(t *testing.T) {
	root := rootCommand(&target{})
	for typed, want := range map[string]string{
		"gte": "get", "gt": "get", "sacn": "scan", "ext": "external-timestamp", "ttl": "raw ttl", "cas": "raw cas",
		"delet": "delete", "dell": "del", "deleterange": "delete-range", "destroy": "", "delete-all": "", "flash": "",
		"de": "demo", "": "", "bakup": "backup", "export": "dump", "restore": "load", "import": "load",
	} {
		require.Equal(t, want, strings.Join(suggestions(root, typed), " or "), typed)
	}
}

func TestSetAndDeleteAreAliases(t *testing.T) {
	u := cli{t: t, pd: cluster(t, sim.Config{})}
	u.expect("", "set", "k", "1")
	u.expect("", "set", "k2", "2")
	u.expect("", "delete", "k")
	u.expect("k2\t2\n", "scan")
}
