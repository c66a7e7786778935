package main

import "github.com/spf13/cobra"

// helpTopics returns the topics of "tikvx help" that are not commands.
func helpTopics() []*cobra.Command {
	return []*cobra.Command{
		{Use: "notations", Short: "How to write keys, values, times and durations", Long: notationsTopic},
		{Use: "flags", Short: "Time limits, repeated flags, TLS files and secrets", Long: flagsTopic},
		{Use: "output", Short: "Output files, JSON and progress", Long: outputTopic},
		{Use: "signals", Short: "What Ctrl-C and other signals do", Long: signalsTopic},
		{Use: "csv", Short: "The dialects and ambiguous lines of an import", Long: csvTopic},
		{Use: "buckets", Short: "Backups in object storage: their health and their failures", Long: bucketsTopic},
	}
}

const notationsTopic = `--key-format and --value-format select one of these notations:

  bytes     the argument as it is (the default): user/1
  hex       hexadecimal digits, as --hex prints them: 00ff or 0x00ff
  escaped   backslash escapes, as terminals show them: 'user\x00'
  text      text from an editor, as in @note.txt: the byte-order mark and the last newline are
            dropped, UTF-16 with that mark becomes UTF-8, and CRLF becomes LF
  tuple     the elements of a key, not for values: '("order", 7)'

A tuple's elements are written like "ada", 7, 1.5, true, b"\x00", time(2030-12-31T23:59:59.5Z) and
uuid(123e4567-e89b-12d3-a456-426614174000). In the tuple notation, a key that is not a tuple is written
as a quoted string with escapes. Dumps and the output of --json and --hex always contain the encoded key
instead of the tuple.

Without --key-format, a command exits with status 2 if a key is a valid tuple, such as (555). In
--prefix, --from, --to and --after, any text in parentheses counts, because bash turns "("event", 2)"
into (event, 2). Add --key-format bytes if you mean the text.

A duration is a number with a unit: 500ms, 90s, 5m, 1h30m, 7d, 1d12h. A day is 24 hours. Flags that take
a point in time, such as --at and --since, accept three forms:

  5m, 7d                 how long ago, by PD's clock; the backup commands use the local clock
  2026-05-04T12:00:00Z   a date and time in RFC 3339
  456789012345678901     a PD timestamp, as commands print it; a Unix time is rejected`

const flagsTopic = `A command gives up when --timeout expires. For count, dump, load and a scan of all keys of a range,
the limit applies to each batch of keys. Long jobs such as flashback have an overall time limit only if
you give --timeout.

A flag that is repeated with different values is an error, with these exceptions:

  - The last value counts for --timeout, --limit, --parallel, --buffer, --ca, --cert, --key and
    --resource-group, and for the flags that scan prints for its next page.
  - Flags that take a list, such as --pd and --encrypt-to, collect all their values.

TLS files that are named in the URL of --pd take precedence over TIKVX_CA, TIKVX_CERT and TIKVX_KEY.

If an argument or a TIKVX_* or AWS_* variable contains a private key, or a URL with a password, messages
show "[secret not shown]" in its place.`

const outputTopic = `With -o FILE, a command writes to FILE.partial, and renames it only on success, so a failed command
never creates or overwrites FILE. A failed dump also removes its partial file. Other commands leave
theirs, and until you delete it, the next run writes to FILE.partial.2.

Where a rename is not possible, or would not preserve the owner, permissions or hard links of FILE, the
command may copy the file instead, and a failed copy can leave FILE incomplete. A replaced FILE keeps
its ACL only on Linux.

If FILE exists in a directory that permits no new file, the output waits in an encrypted file in TMPDIR.
The command copies it into FILE on success, and discards it after a failure. If the copy damages FILE,
the error names an unencrypted file in TMPDIR that has the output, and that only you can read.

--json prints one object per line. It prints a key or value that is not UTF-8 in hexadecimal, as key_hex
or value_hex. Timestamps are strings, because many JSON parsers round large numbers.

If standard error is not a terminal, "load" and "backup restore" print a line of progress there every 30
seconds.`

const signalsTopic = `After SIGINT, SIGTERM or SIGHUP (except under nohup), a command cleans up and exits. It ignores
further signals for one second (0.2 s for SIGINT); a later signal ends the command at once.

After cleaning up from SIGINT, a command kills itself with that signal, so that Ctrl-C also stops the
calling script. Where it cannot, as on Windows or as a container's first process, it exits with 130.
This also happens if the signal arrives as the command finishes, so after status 130 the work may be
partly or wholly done.

Ctrl-C is the ordinary end of "backup run", "serve", "watch", and "gc" without --once or --dry-run. They
then exit with 0, unless they are still connecting. On a terminal, Ctrl-C does not end "shell".`

const csvTopic = `"tikvx load --dialect" selects the rules for quotes and escapes:

  csv          spreadsheets and COPY ... (FORMAT csv). Quotes are as in RFC 4180, and a backslash is data.
  postgresql   COPY ... TO and \copy in the text format. Quotes are data. The escapes are
               \b \f \n \r \t \v, \101 and \x41, and a line \. ends the data.
  mysql        SELECT ... INTO OUTFILE and mysql --batch. Quotes are data. The escapes are
               \0 \b \n \r \t \Z.
  none         cut, awk and the like. Quotes and backslashes are data.

In postgresql and mysql, the default separator is a tab, and an unlisted escape loses its backslash. A
key or value that is NULL (\N) is an error. If a database export's last row has no line ending, load
fails, because the file may be truncated. It cannot detect truncation between two rows.

load rejects three ambiguous cases in MySQL's output. --verbatim loads each as data:

  - A field looks quoted. No dialect has both quotes and escapes, so export without ENCLOSED BY.
  - A field is the text NULL, which mysql --batch also writes for a NULL.
  - Every row of a file without a header ends with CRLF. The CR could be data, or belong to the line ending.

load fails before its first write if a CSV file has any of the following. The flag on the left decides.

  --dialect         backslashes that could all be the escapes of a database's text export
  --dialect         quotes that could be data, in TSV or in a file that also has a quote in an unquoted field
  --dialect         \N or NULL without quotes
  --dialect         mixed line endings, where a CR could be data
  --skip N          a line above the header that could be data
  --no-header       a first row that could be a header, because --columns has only numbers;
                    add --skip N for a header
  --separator       no header, and several separators (, ; | or tab) outside quotes that fit every row
  --separator ', '  an open quote after a space, in a column that is not loaded; the flag reads it as data
  --allow-empty     an empty raw value, which may be a NULL
  --verbatim        a second header, or a byte-order or end-of-file mark, as in joined files;
                    the flag loads it as data
  --last-wins       a key with different values, also in JSON Lines

A file counts as a possible export only if all of it fits that format. One path such as C:\Users, a
doubled quote within quotes, or a quoted separator that would make the rows differ in length shows that
it is CSV.

Other files are read as CSV. load skips titles above the header, and rows of white space unless you add
--verbatim. If the header has one space after each comma, it drops that space in all rows. An unquoted
export whose value is "to be", with the quotes, cannot be told from CSV unless tabs separate its fields,
so always give --dialect for an export.

With --key-format tuple, load reads all keys of a CSV file as tuples if the first key begins with "(",
and otherwise as text. A column that mixes both is an error. Other key formats, such as hex, apply only
to --prefix, --from and --to. Without --key-format, load fails if most of the file's keys look like
tuples. If the keys really are text, pass --key-format bytes.`

const bucketsTopic = `"tikvx backup run --copy-to" keeps a copy of its folder in a bucket. Below, the "job" is that
command, a "base" is a full snapshot, a "segment" is a file of changes, and a "note" is a base's
metadata file.

Health:

A copy is healthy if it can restore every point in the retention period (--keep), counted back from its
newest data. A copy therefore stays healthy after its job has stopped; use "status --max-age" to detect
a stopped job. A changed --keep applies once the next base is uploaded.

The bucket's lifecycle rule may delete or archive objects older than --keep in any order. Gaps and
mismatches of that age are therefore listed by "status", but do not make it fail. Such old gaps do not
make "restore" require --at.

Every hour, the job looks for objects in the bucket that are truncated, or archived in GLACIER or
DEEP_ARCHIVE. If the job finds one, it takes a new base, at most hourly, and keeps uploading segments.
The object can leave a gap, a period that the copy cannot restore. To close the gap, delete the object if
the folder still contains its file. The job then uploads it again within an hour. Without --verify,
"status" judges bases and segments by their size and storage class, so it misses some damage. Only
--verify checks their contents.

Every note repeats the backup's settings, such as its range. If one note in the copy is damaged,
"status" fails and names it, and exports read the settings from another note. If the copy has only one
note and is encrypted, give "status" the decryption key (--identity), or it can miss damage to that
note. If an old note is unreadable, restores from later bases work, and "changes" needs a later --since.

Failures:

Commands retry throttling, server errors, timeouts and broken connections for five minutes. After that,
the job restarts the file's upload, and other commands fail. A request that lacks permission fails at
once. Until a command's first request succeeds, a failure may mean a wrong setting. The command
therefore gives up after three attempts (AWS_MAX_ATTEMPTS), or after 20 seconds of throttling (status
429 or 503). "status" always stops after three attempts, unless it has --verify.

An object above 64 MiB is downloaded over eight connections, which send requests until the download ends.
For a restore, therefore use credentials that renew themselves or outlast it, and let no job delete its
base meanwhile.

If the credentials have expired or are invalid, the command reloads them from their source, such as a
profile or an IAM role. It waits up to five minutes for expired credentials to be renewed. Changed AWS_*
variables need a restart, so a request with an expired AWS_SESSION_TOKEN fails at once, and says so.

  - If the bucket is unavailable when the job first uses its URL, the job fails.
  - If the prefix has backup files outside any subfolder, the job's first start fails.
  - If you forget --encrypt-to, the job does not start if the prefix holds an encrypted backup.
  - If you forget or change --copy-to, the job warns. To stop copying for good, remove copy.json from
    the folder.
  - If a file is damaged before its upload, the job skips it and the following segments, and resumes at
    a new base.
  - With --copy-keep, the job always keeps at least two bases in the bucket.
  - If objects are never deleted, the job's memory and its hourly listing keep growing.
  - The job deletes an object that is older than --copy-keep once the local file is gone, if it is that
    old by both PD's clock and the bucket's.

Several subfolders:

When a new job replaces an old one for the same keyspace and range, the old job's copy stops advancing.
"status --max-age" ignores that copy. A migration to another cluster is different: if the jobs of both
clusters ran concurrently for over two minutes, --max-age checks both copies. It therefore fails some
time after the old job has stopped. To retire the old job, delete its subfolder, or move the subfolder
to another prefix.

If the job's host returns to a disk snapshot, the bucket has newer changes than the folder. The job
records this as a rollback, and uploads to a new subfolder from then on. The old subfolder stays until
you remove it, even with --copy-keep. "status" shows a mismatch that begins after the last file that the
folder and the bucket share, and ends at the job's restart. The job removes the rollback from its record
if it can verify that the cluster still has the bucket's changes.

Other storage services:

With a custom endpoint, requests are path-style unless the URL ends in ?force-path-style=false. If the
service does not support ranges, a download uses one connection instead of eight. Google Cloud Storage
is untested. Amazon's directory buckets (S3 Express One Zone) cannot hold a backup: by Amazon's
documentation, they do not support Content-MD5.

If another tool mirrors the folder to write-once storage, exclude the files that change: settings.json,
copy.json and subfolder.json.`
