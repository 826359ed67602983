package sim

import (
	"fmt"
	"os"
	"strings"
	"testing"
)

// runbookScript surrounds the commands of the manual, which replace its numbered verbs.
const runbookScript = `
go build -o "$TMPDIR/teralog" . && cd "$TMPDIR" && PATH=$PWD:$PATH
listen=(- 127.0.0.1:7401 127.0.0.1:7402 127.0.0.1:7403 127.0.0.1:7404)
for n in 1 2 3; do
	echo "peers = 1@127.0.0.1:7501,2@127.0.0.1:7502,3@127.0.0.1:7503" >$n.conf
done
printf 'join = 127.0.0.1:7503\npeer-listen = 127.0.0.1:7504\n' >4.conf
for n in 1 2 3 4; do
	printf 'node = %%s\nlisten = %%s\nheal-after = 2s\ndisk-warn = 100\ndata-dir = data%%s\n' $n ${listen[n]} $n >>$n.conf
done
start() { teralog serve --config $1.conf >>$1.log 2>&1 & pid[$1]=$!; }
lose() { kill -9 ${pid[$1]}; wait ${pid[$1]} || true; }
systemctl() { # on node 3
	case $1 in
	start) start 3; until teralog ping; do sleep 0.1; done ;;
	stop) kill ${pid[3]}; wait ${pid[3]} ;;
	reload) kill -HUP ${pid[3]} ;;
	esac
}
trap 'tail -n 15 ?.log' ERR
export TERALOG_SERVERS=${listen[3]}
start 1; start 2; systemctl start
teralog cluster health --exit-when-healthy
teralog topic create orders -p 1
echo first | teralog produce orders
teralog consume orders -g billing --until-end
echo second | teralog produce orders --txn checkout
echo later | teralog produce orders --delay 1h
teralog acl allow --principal alice --topic orders --op read
lose 1; lose 2
%[1]s
echo third | teralog produce orders --txn checkout
test "$(teralog consume orders -g billing --until-end -f '%%v ' | xargs)" = "second third"
teralog delay ls orders -o json | grep orders
teralog acl ls | grep alice
teralog audit ls | grep cluster.recover
teralog events | grep quorum_recovered

start 1; status=0; wait ${pid[1]} || status=$?
test $status = 78
grep 'belongs to the old quorum' 1.log
mv data1 old1; mv data2 old2; start 1; start 2
%[2]s

sed -i 's/data3/data3,disk2/' 3.conf
%[3]s
until teralog node ls --dirs | grep disk2; do sleep 0.1; done

start 4
until grep ready: 4.log; do sleep 0.1; done
lose 2
until teralog events | grep 'heal_started.*replicas'; do sleep 0.2; done
%[4]s
test "$(teralog consume orders --from start --until-end -f '%%v ' | xargs)" = "first second third"
lose 1; lose 3; lose 4
`

// TestRunbooks follows the manual with real processes. Two of three voters are lost, and
// one returns. The repaired cluster then gets a disk, and heals from another loss.
func TestRunbooks(t *testing.T) {
	if os.Getenv("TERALOG_TEST_RUNBOOKS") == "" {
		t.Skip("builds the binary and starts four brokers; set TERALOG_TEST_RUNBOOKS")
	}
	block := func(page, heading string, n int) string {
		_, section, _ := strings.Cut(readPage(t, "../docs/"+page), "## "+heading+"\n")
		return strings.ReplaceAll(markdownFence.FindAllStringSubmatch(section, -1)[n][2], "/var/lib/teralog", "data3")
	}
	runScript(t, fmt.Sprintf(runbookScript, block("recover/runbooks.md", "The quorum is lost", 0), block("recover/runbooks.md", "The quorum is lost", 1),
		block("operate/scaling.md", "Add a disk", 0), block("recover/runbooks.md", "A broker is lost", 0)))
}
