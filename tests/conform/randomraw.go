package conform

// raw returns a sequence of RawKV commands.
func (d randomizer) raw() []string {
	var list []string
	for range 10 + d.IntN(25) {
		command, input := d.rawCommand()
		// A write to the column family "write" or "lock" can crash a real store.
		list = append(list, command+d.maybe(10, "cf=%s", d.oneOf("default", "nowhere"))+input)
	}
	return append(list, "raw-scan")
}

// ttl returns a TTL in seconds. The comparison ignores the TTL's last three digits, because a second may pass between
// commands.
func (d randomizer) ttl() int { return 1500 + 1000*d.IntN(3) }

// rawCommand returns a command and its input.
func (d randomizer) rawCommand() (command, input string) {
	value, reverse := d.oneOf("", "1", "2", "3"), d.maybe(40, "reverse")
	switch d.IntN(15) {
	case 0:
		return "raw-get k=" + d.key(), ""
	case 1, 2:
		return "raw-put k=" + d.key() + " v=" + value + d.maybe(25, "ttl=%d", d.ttl()) + d.maybe(20, "for-cas"), ""
	case 3:
		return "raw-batch-get keys=" + d.keys(), ""
	case 4:
		return "raw-delete k=" + d.key() + d.maybe(20, "for-cas"), ""
	case 5:
		return "raw-batch-delete keys=" + d.keys(), ""
	case 6:
		return "raw-delete-range" + d.bounds() + " once", ""
	case 7:
		return "raw-scan" + d.bounds() + d.limit() + reverse + d.maybe(20, "keys-only"), ""
	case 8:
		return "raw-ttl k=" + d.key(), ""
	case 9:
		return "raw-checksum" + d.bounds(), ""
	case 10, 11:
		for range 1 + d.IntN(4) {
			input += "\n" + d.key() + " " + d.oneOf("1", "2", "3") + d.maybe(25, "ttl %d", d.ttl())
		}
		return "raw-batch-put", input
	case 12:
		for range 1 + d.IntN(3) {
			input += "\n" + d.oneOf("a b", "a c", "a d", "b c", "b d", "c d", "d a")
		}
		return "raw-batch-scan" + d.limit() + reverse, input
	}
	return "raw-cas k=" + d.key() + " v=" + value + d.oneOf(" absent", " was="+d.oneOf("", "1", "2", "3")) +
		d.maybe(25, "ttl=%d", d.ttl()) + d.maybe(15, "delete"), ""
}
