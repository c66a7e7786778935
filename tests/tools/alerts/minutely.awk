# Rewrites cases.yml for Prometheus's defaults: one scrape and one evaluation a minute.
# It keeps every fourth sample of each series. The variable phase, from 0 to 3, is the index of the first.

# Prints the next sample if it is scraped. A scrape that finds no value makes the series stale.
function sample(value) {
  if (samples++ % 4 != phase) value = "_"
  else if (value == "_") value = "stale"
  printf " %s", value
}

# Expands the fields from first on. "A+BxN" and "AxN" stand for N+1 samples, and "_xN" for N.
function expand(first,    f, i, repeat, term) {
  for (f = first; f <= NF; f++) {
    if (split($f, repeat, "x") == 1) sample($f)
    else if (repeat[1] == "_") for (i = 0; i < repeat[2]; i++) sample("_")
    else {
      split(repeat[1], term, "+")
      for (i = 0; i <= repeat[2]; i++) sample(term[1] + i * term[2])
    }
  }
}

BEGIN { CONVFMT = "%.12g" }
inValues && /^          / { expand(1); next }
inValues { print ""; inValues = 0 }
$1 == "values:" { printf "        values:"; inValues = 1; samples = 0; expand(2); next }
$1 == "evaluation_interval:" { $2 = "1m" }
{ print }
