package conform

import "fmt"

// waits returns commands that acquire pessimistic locks, make other transactions wait for them, and release them.
func (d randomizer) waits() []string {
	held := map[string]int{}
	var list, waiting []string
	for _, k := range []string{"a", "b", "c"} {
		held[k] = 10 * (1 + d.IntN(2))
		list = append(list, fmt.Sprintf("lock start=%d for-update=%[1]d primary=%s keys=(%[2]s)", held[k], k))
	}
	for i := range 1 + d.IntN(3) {
		k, start := d.oneOf("a", "b", "c"), 30+10*i
		keys := "keys=(" + k + ") force"
		if d.chance(55) {
			keys = "keys=(" + d.oneOf("", "d,") + k + ")"
		}
		name := fmt.Sprintf("w%d", i)
		list = append(list, fmt.Sprintf("lock start=%d for-update=%[1]d primary=%s %s wait=5000 as=%s", start, k, keys, name)+
			d.maybe(40, "values")+d.maybe(20, "exists"))
		waiting = append(waiting, "await "+name)
	}
	for _, i := range d.Perm(3) {
		k := string(randomKeys[i])
		list = append(list, d.release(k, held[k])...)
	}
	return append(append(list, waiting...), inspection()...)
}

// release returns commands that release a pessimistic lock in one of four ways.
func (d randomizer) release(k string, start int) []string {
	switch d.IntN(4) {
	case 0:
		return []string{fmt.Sprintf("rollback start=%d keys=(%s)", start, k)}
	case 1:
		return []string{fmt.Sprintf("pessimistic-rollback start=%d for-update=%[1]d keys=(%s)", start, k)}
	case 2:
		return []string{
			fmt.Sprintf("prewrite start=%d for-update=%[1]d primary=%s\nput %[2]s v action=locked", start, k),
			fmt.Sprintf("commit start=%d commit=%d keys=(%s)", start, start+5+d.IntN(60), k),
		}
	}
	check := fmt.Sprintf("check-txn primary=%s lock=%d caller=%d current=%d rollback", k, start, start+1, start+200)
	return []string{check + d.maybe(50, "pessimistic")}
}
