# Runs one unit of the test suite of Redis or Valkey against a running server, and prints a line for each test:
# its outcome (ok, missing, failed, skipped), its title, and details, the last two in base64. See scripts/redis-suite.mjs.
#
# Arguments: checkout, host, port, unit, titles of tests to leave out.

cd [lindex $argv 0]

# The suite's own procedures and settings, without the part that reads a command line and starts servers.
set channel [open tests/test_helper.tcl]
set helper [read $channel]
close $channel
eval [string range $helper 0 [string first "# parse arguments" $helper]-1]

set ::external 1
lassign $argv checkout ::host ::port unit ::skiptests
set ::ignoreencoding 1
set ::ignoredigest 1
# Otherwise the first error other than a failed assertion aborts the unit.
set ::durable 1
set ::denytags {needs:debug needs:repl needs:save large-memory}
set ::test_server_fd stdout
set ::missing {}
set ::served {command}

proc base64 text {
    binary encode base64 [encoding convertto utf-8 $text]
}

proc send_data_packet {fd status data {elapsed 0}} {
    switch -exact -- $status {
        testing {set ::missing {}}
        ok {set outcome ok}
        err {set outcome [expr {[llength $::missing] > 0 ? "missing" : "failed"}]}
        ignore - skip {set outcome skipped}
        default return
    }
    if {$status eq "testing"} {
        puts "testing [base64 $data] -"
    } else {
        # A test that ends early may leave replies unread, and subscribers that later tests would count.
        if {$status eq "err"} {catch reconnect}
        if {$status eq "err" && $::unit eq "unit/pubsub"} {r client kill type pubsub}
        set details [expr {$outcome eq "missing" ? [join [lsort -unique $::missing] "; "] : $data}]
        set title [string map [list " in $::curfile" ""] [lindex [split $data "\n"] 0]]
        puts "$outcome [base64 $title] [base64 $details]"
    }
    flush stdout
}

# The suite configures Redis's compact encodings and disables RDB snapshots. Neither applies to ringcache.
proc is_about_redis_itself {method arguments} {
    set words [string tolower [concat $method $arguments]]
    expr {[regexp {^config set (\S+-max-\S+|save) } $words] || $words eq "function flush"}
}

foreach client {redis valkey} {
    if {[info commands ::${client}::__dispatch__] eq {}} continue
    rename ::${client}::__dispatch__ ::${client}::dispatch_as_it_was
    proc ::${client}::__dispatch__ {id method args} [string map [list CLIENT $client] {
        set name [string tolower $method]
        # Record an unsupported command now, because the test may never read its error reply.
        if {[info commands ::CLIENT::__method__$method] eq {} && $name ni $::served} {
            lappend ::missing [string toupper $name]
        }
        set code [catch {::CLIENT::dispatch_as_it_was $id $method {*}$args} reply]
        if {$code && [is_about_redis_itself $method $args]} {return OK}
        if {$code && [regexp -nocase {unknown subcommand|unknown redis command|invalid command specified} $reply]} {
            lappend ::missing [string toupper "$method [string range [lindex $args 0] 0 20]"]
        }
        if {$code && [regexp {Unknown option .* CONFIG SET|immutable config|SWAPDB is not supported} $reply]} {
            lappend ::missing "[string toupper $method] [lrange $args 0 1]"
        }
        return -code $code $reply
    }]
}

set client [expr {[info commands redis] eq {} ? "valkey" : "redis"}]
set connection [$client $::host $::port]
set ::served [$connection command list]
$connection close

set ::curfile tests/$unit.tcl
set channel [open $::curfile]
set tests [read $channel]
close $channel
# This unit is closed to external servers only because it turns off active expiry with DEBUG, which replies here don't depend on.
if {$unit eq "unit/type/hash-field-expire"} {
    set tests [string map {{"external:skip needs:debug"} {} {r debug set-active-expire} list} $tests]
}
# The scripting unit would repeat its tests with FUNCTION, which isn't supported.
set tests [string map {"foreach is_eval {0 1}" "foreach is_eval {1}"} $tests]
# Before these two, a stream test fails to empty the database, and a SELECT fails, which blocks the connection.
set tests [string map {"r set mykey foobar\n        r move" "r flushdb; r set mykey foobar; r move"} $tests]
set tests [string map {"test {APPEND basics}" "reconnect; test {APPEND basics}"} $tests]
# Before this one, a blocking pop fails, and the new connection has lost its protocol.
set tests [string map {{test "ZMPOP readraw in} {r hello $resp; test "ZMPOP readraw in}} $tests]
# Only the last part of the sharded pub/sub unit needs servers of its own.
if {$unit eq "unit/pubsubshard"} {regsub { external:skip} $tests {} tests}
eval $tests
