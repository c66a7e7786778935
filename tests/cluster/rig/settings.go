package rig

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
)

// Settings holds entries of a server's configuration file by their full names, such as {"gc.enable-compaction-filter":
// false}. Values are strings, numbers, booleans and slices of these.
type Settings map[string]any

// writeSettings writes a TOML file. Later settings replace earlier ones.
func writeSettings(path string, layers ...Settings) error {
	all := Settings{}
	for _, layer := range layers {
		maps.Copy(all, layer)
	}
	tables := map[string][]string{}
	for name, value := range all {
		text, err := json.Marshal(value)
		if err != nil {
			return fmt.Errorf("setting %s: %w", name, err)
		}
		dot := strings.LastIndex(name, ".")
		table := name[:max(dot, 0)]
		tables[table] = append(tables[table], fmt.Sprintf("%s = %s\n", name[dot+1:], text))
	}
	var file strings.Builder
	for _, table := range slices.Sorted(maps.Keys(tables)) {
		if table != "" {
			fmt.Fprintf(&file, "[%s]\n", table)
		}
		slices.Sort(tables[table])
		file.WriteString(strings.Join(tables[table], ""))
	}
	return os.WriteFile(path, []byte(file.String()), 0o600)
}
