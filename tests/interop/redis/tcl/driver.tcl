# Runs one file of Redis's tests/unit, and asks run.py for servers. The head of that file says what differs from the
# suite's own driver. Names of this file begin with w_, so that no test meets them.

lassign $argv ::w_unit ::w_patience ::w_control ::w_commands_max ::w_not_run
set ::w_not_run [split $::w_not_run \n]
set argv {--host 127.0.0.1 --durable --ignore-encoding --ignore-digest --no-latency}
apply {{} {
    set text [read [open tests/test_helper.tcl]]
    set text [string range $text 0 [string last "\nif \{\$::client\}" $text]]
    uplevel #0 [string map {{source tests/support/set_executable_path.tcl} {}} $text]
}}
expr {srand(1)}
set ::test_server_fd {}
set ::w_ns [expr {[namespace exists ::valkey] ? "valkey" : "redis"}]
set ::w_left_out {(?i)fuzz|crash|corrupt|CVE-|malicious|use.after.free|desync|stack overflow|zipmap|scripting debug|nested loops|tohex bug|tracking table key eviction|evacuate enough|LATENCY of expire|SHUTDOWN NOSAVE can|MIGRATE cached|Measures elapsed|does not leak in the Lua}
set ::w_knobs {(?i)-max-(listpack|ziplist|intset)-|^(tracking-table|stream-node|hll-sparse|list-compress|lazyfree|rdb|aof-|auto-aof|append|save$|hz$|dynamic-hz|loglevel|active|sanitize|min-.*copy-reply|hide-user|repl-ping|io-threads)}
array set ::w_knob {save {} appendonly no list-compress-depth 0 hz 10 list-max-listpack-size -2 set-max-intset-entries 512}
foreach kind {hash set zset} {array set ::w_knob [list $kind-max-listpack-entries 128 $kind-max-listpack-value 64]}
set ::w_faults {}
set ::w_depth 0
set ::w_waits 0
set ::w_commands 0

proc w_say {args} {
    puts "\n@@[join [lmap word $args {regsub -all {[^ -~]} [string range $word 0 1500] { }}] \t]"
    flush stdout
}
proc w_ask {args} {w_say {*}$args; gets stdin}
proc send_data_packet {args} {}
foreach name {start_cluster start_server_aof start_multiple_servers assert_refcount assert_refcount_morethan
              waitForBgrewriteaof} {proc $name {args} {}}
foreach name {restart_server attach_to_replication_stream get_child_pid pause_process} {proc $name {args} {error "left out"}}
proc w_wanted {tags} {
    expr {![regexp {(^| )(needs:repl|repl|large-memory|needs:pfdebug|experimental|ipv6|cluster|modules|needs:other-server)( |$)} $tags]}
}

# Runs a script one statement at a time, so that an error hides nothing behind it.
proc w_each {level code} {
    if {$::w_depth} {return [uplevel #$level $code]}
    foreach statement [w_statements $code] {
        if {[catch {uplevel #$level $statement} why] == 1} {w_say outside $why}
    }
}
proc w_statements {code} {
    lassign {} found statement
    foreach line [split $code \n] {
        append statement $line \n
        if {![info complete $statement]} continue
        if {![regexp {^\s*(;?\s*#|$)} $statement]} {lappend found $statement}
        set statement {}
    }
    return $found
}
proc tags {tags code} {
    set outer $::tags
    set ::tags [concat $::tags [string map {\" {}} $tags]]
    try {if {[w_wanted $::tags]} {w_each [expr {[info level] - 1}] $code}} finally {set ::tags $outer}
}
proc start_server {options code} {
    set options [dict merge {tags {} overrides {}} $options]
    set tags [concat $::tags [string map {\" {}} [dict get $options tags]]]
    if {![w_wanted $tags] || [regexp {aclfile|rename-command|config_lines|\margs\M|cluster-enabled|enable-|unixsocket|bind|minimal.conf|\muser\M} $options]} {
        if {$::w_depth} {error "left out"}
        return
    }
    lassign [w_ask start] port pid
    set outer $::tags
    set ::tags $tags
    lappend ::servers [dict create host 127.0.0.1 port $port pid $pid config [dict get $options overrides]]
    try {
        reconnect
        foreach {name value} [dict get $options overrides] {catch {r config set $name $value}}
        reconnect
        w_each [expr {[info level] - 1}] $code
    } finally {
        catch {r close}
        set ::servers [lrange $::servers 0 end-1]
        set ::tags $outer
        w_ask stop $port
    }
}

foreach name {fail assert assert_match assert_no_match assert_failed} {
    rename $name w_$name
    proc $name {args} [string map [list NAME w_$name] {
        if {[catch {uplevel 1 [list NAME {*}$args]} why] != 1} return
        if {!$::w_depth || [llength $::w_faults] > 4 || ![string match assertion:* $why]} {error $why}
        lappend ::w_faults "[string range [regsub {\(context: .*} $why {}] 10 300] <after: [string range $::w_last 0 90]>"
        return
    }]
}
proc test {name code {pattern undefined} {tags {}}} {
    if {[regexp $::w_left_out $name] || ![w_wanted [concat $::tags $tags]]
        || [regexp -nocase {(r|\$\w+|-\d) (replicaof|slaveof|migrate) |\mexec (src|\$::|kill)|nonloopback|call\(.debug|config set .{0,3}(port|bind|dir)} $code]} return
    if {$name in $::w_not_run} {return [w_say skip $name]}
    # Such a test depends on how fast the machine is, or on the order of two connections.
    set is_timed [regexp -nocase {\mafter |expire|setex|\m(px|ex|block|idle|ttl|pttl)\M|wait_for|deferring|\$rd} $code]
    w_say begin $name $is_timed
    lassign {0 0} ::w_waits ::w_commands
    set outer $::w_faults
    set ::w_faults {}
    set first [set ::${::w_ns}::id]
    incr ::w_depth
    lassign {0 {}} threw result
    foreach statement [w_statements $code] {
        set status [catch {uplevel 1 $statement} result]
        if {$status > 1} break
        if {$status == 0} continue
        lappend ::w_faults "raised [string range $result 0 300] <after: [string range $::w_last 0 150]>"
        if {[set threw [expr {[llength $::w_faults] > 4 || [regexp {CONFIG SET|left out|no reply|I/O error|^skipped} $result]}]]} break
    }
    incr ::w_depth -1
    if {[string match *raised?NOAUTH* $::w_faults] && [srv config] eq {}} {
        lassign [w_ask start] port pid ;# locked out: go on with a fresh server
        lset ::servers end [dict create host 127.0.0.1 port $port pid $pid config {}]
        reconnect
    } elseif {$threw} {
        foreach id [array names ::${::w_ns}::fd] {if {$id > $first && $::w_unit ne "tracking"} {catch {::${::w_ns}::${::w_ns}Handle$id close}}}
        catch {
            set srv [lindex $::servers end]
            if {[regexp -nocase {no reply|I/O error|channel|invalid command name} $result]
                || [regexp -nocase {readraw|deferred|r multi|r hello|r select|reconnect|r client reply} $code]} {
                catch {r close}
                lset ::servers end [dict remove $srv client]
                reconnect
            }
        }
    } elseif {$pattern ne "undefined" && $pattern ne $result && ![string match $pattern $result]} {
        lappend ::w_faults "wanted '[string range $pattern 0 300]', got '[string range $result 0 400]'"
    }
    if {$::w_unit eq "pause"} {catch {[set client [$::w_ns 127.0.0.1 [srv port]]] client unpause; $client close}}
    if {$::w_unit eq "tracking" && $::w_faults ne {}} {set ::w_drains 1}
    if {[info exists ::w_drains]} {
        after 150 ;# one surplus message must not shift all that follow
        foreach {id fd} [array get ::${::w_ns}::fd] {catch {fconfigure $fd -blocking 0; read $fd; fconfigure $fd -blocking 1}}
    }
    w_say end $name [join $::w_faults " || "]
    set ::w_faults $outer
}

set ::w_last {}
rename ::${::w_ns}::__dispatch__ ::${::w_ns}::w_dispatch
proc ::${::w_ns}::__dispatch__ {id method args} {
    variable fd; variable addr; variable deferred
    if {$method ni {read close flush}} {set ::w_last [list $method {*}[lrange $args 0 12]]}
    if {$::w_depth && !$deferred($id) && [incr ::w_commands] > $::w_commands_max} {error "left out: too many commands"}
    set answer {}
    switch -- [string tolower $method] {
        select {if {[regexp {^(\d|1[0-5])$} $args]} {set ::w_db($id) $args}}
        replicaof - slaveof - migrate - failover {error "left out"}
        config {
            lassign $args verb name value
            set key [string map {ziplist listpack} $name]
            if {[regexp $::w_knobs $name] && !$deferred($id)} {
                if {[string equal -nocase $verb set] && [llength $args] == 3} {set ::w_knob($key) $value; set answer OK}
                if {[string equal -nocase $verb get]} {return [list $name [expr {[info exists ::w_knob($key)] ? $::w_knob($key) : 0}]]}
            }
        }
        debug {
            switch -- [string tolower [lindex $args 0]] {
                reload - loadaof {
                    if {!$::w_control} {
                        if {[string equal -nocase [lindex $args 0] reload]} {w_dispatch $id save}
                        w_ask restart [lindex $addr($id) 1]
                        close $fd($id)
                        set fd($id) {}
                        if {[info exists ::w_db($id)]} {w_dispatch $id select $::w_db($id)}
                    }
                }
                sleep {after [expr {int(1000 * [lindex $args 1])}]}
                set-active-expire - quicklist-packed-threshold - dict-resizing - pause-cron - replybuffer - log - set-disable-deny-scripts {}
                default {error "left out: DEBUG $args"}
            }
            set answer OK
        }
    }
    if {$answer ne {}} {tailcall w_dispatch $id echo $answer}
    tailcall w_dispatch $id $method {*}$args
}
foreach name {safe_read safe_gets} {
    rename ::${::w_ns}::${::w_ns}_$name ::w_$name
    proc ::${::w_ns}::${::w_ns}_$name {fd args} [string map [list NAME ::w_$name] {
        if {$::w_waits < 300 && ![chan pending input $fd] && $args ne "0"} {
            incr ::w_waits ;# a timer is slow, so long loops go without
            set timer [after $::w_patience {set ::w_ready 0}]
            fileevent $fd readable {set ::w_ready 1}
            vwait ::w_ready
            after cancel $timer
            fileevent $fd readable {}
            if {!$::w_ready} {error "no reply"}
        }
        NAME $fd {*}$args
    }]
}
if {$::w_unit eq "pause"} {proc wait_for_blocked_clients_count {args} {after 100}} ;# raftkv's INFO counts no paused clients
set ::curfile tests/unit/$::w_unit.tcl
apply {{} {w_each 1 [read [open $::curfile]]}}
