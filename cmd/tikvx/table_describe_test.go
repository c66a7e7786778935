package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tikvx/tikvx/adapters/sim"
)

func TestTableDescribe(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	require.Equal(t, `0 member | type
ID | string
Email | string
Name | string
City | string
Year | int16
Tags | []string

space | kind | key | state | build
("people", "id") | id | (ID string) | ready | done
("people", "city") | sorted | (City string, Name string) | ready | done
("people", "email") | unique | (Email string) without zeros | ready | done
("people", "year") | sorted | (Year integer) | ready, optional | done
`, o.try("", "table describe people"))
	o.match("table describe people --json", `0 {"table":.*"definition":{"kind":"sorted","fields":\[{"name":"Year"`)
}

func TestTableWithADamagedDescription(t *testing.T) {
	t.Parallel()
	o := newOperator(t, sim.Config{})
	for key, value := range map[string]string{
		`("odd")`: `{"table":"(\"odd\", 1)","members":[],"keys":{"(\"odd\", 1)":{"kind":"id","fields":[{"name":"A",` +
			`"type":"bool"}]},"(\"far\")":{"kind":"sorted","fields":[{"name":"A","type":"bool"}]}}}`,
		`("odd", 1)`: `{"indexes":{"(\"far\")":{"state":"ready"}}}`,
		`("later")`:  `{"table":"(\"later\", 1)","keys":{},"new":1}`, `("later", 1)`: `{"indexes":{}}`,
	} {
		o.expect("", "put", "--ignore-tables", "--key-format", "tuple", key, value)
	}
	o.match("table query odd", "5 .*description .* is invalid", "table query later", "5 .*upgrade tikvx")
}
