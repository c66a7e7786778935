package rows

// PageBytes is the intended size of the keys and values in a page of a scan. Other responses on the connection wait
// behind a page, for 8 ms at 1 Gbit/s. At a round trip of 30 ms, one scan reads up to 35 MB/s.
const PageBytes = 1 << 20

// PageLimit returns the limit for a page of about [PageBytes], between 1 and most. TiKV limits a scan only in pairs, so
// the limit is estimated from the number and the total size of earlier pairs. If the next pairs are larger than those,
// the page is larger by the same factor.
func PageLimit(pairs, size, most int) int {
	if size == 0 {
		return most
	}
	return int(max(min(int64(pairs)*PageBytes/int64(size), int64(most)), 1))
}
