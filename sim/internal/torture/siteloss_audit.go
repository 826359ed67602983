package torture

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/teralog/teralog/client"
)

// A bankReport is the audit of a siteBank.
type bankReport struct {
	Transfers   int `json:"transfers"`      // that have survived
	Lost        int `json:"transfers_lost"` // sent to the lost site, and not in the promoted copy
	Total       int `json:"total"`
	Expected    int `json:"expected_total"`
	Fired       int `json:"timeouts_fired"`
	Cancelled   int `json:"timeouts_cancelled"`
	Retried     int `json:"retried"` // transfers, in each group
	DeadLetters int `json:"dead_letters"`
}

// books holds the committed values of the bank's topics, by topic and transfer.
type books map[string]map[transfer][]string

func readBooks(ctx context.Context, c *client.Client, topics ...string) (all books, err error) {
	all = books{}
	for _, topic := range topics {
		err = cmp.Or(err, readCommitted(ctx, c, topic, client.Range{To: client.End()}, func(m *client.Message) error {
			all.add(topic, transferOf(m.Key), string(m.Value))
			return nil
		}))
	}
	return all, err
}

func (all books) add(topic string, t transfer, value string) {
	if all[topic] == nil {
		all[topic] = map[transfer][]string{}
	}
	all[topic][t] = append(all[topic][t], value)
}

func (all books) transfers(topic string) []transfer { return slices.Sorted(maps.Keys(all[topic])) }

// checkWhole holds whenever no transaction is open. It returns the sum of all accounts.
func (all books) checkWhole() (total int, err error) {
	total = bankAccounts * openingBalance
	for _, t := range all.transfers(bankOutput) {
		for _, text := range all[bankOutput][t] {
			amount, _ := strconv.Atoi(text) // another text upsets the total
			total += amount
		}
	}
	for _, t := range slices.Concat(all.transfers(bankOutput), all.transfers(bankTimers), all.transfers(bankTimeouts)) {
		inputs, postings, timers := len(all[bankInput][t]), len(all[bankOutput][t]), len(all[bankTimers][t])
		if inputs != 1 || postings != 2 || timers != 1 {
			return total, fmt.Errorf("transfer %d has %d inputs, %d postings and %d timers, not 1, 2 and 1", t, inputs, postings, timers)
		}
	}
	if total != bankAccounts*openingBalance {
		err = fmt.Errorf("the accounts hold %d, not %d", total, bankAccounts*openingBalance)
	}
	return total, err
}

// checkFinished returns the first of the transfers whose time-out or receipts are wrong or missing.
func (all books) checkFinished(transfers []transfer) error {
	for _, t := range transfers {
		if len(all[bankOutput][t]) == 0 {
			return fmt.Errorf("transfer %d was not applied", t)
		}
		if fired := len(all[bankTimeouts][t]); fired != count(!t.paid()) {
			return fmt.Errorf("the time-out of transfer %d fired %d times; paid: %t", t, fired, t.paid())
		}
		for _, mode := range handlerModes {
			if !t.poisoned() && !slices.Contains(all[bankReceipts][t], handlerGroup(mode)) {
				return fmt.Errorf("group %s did not finish transfer %d; retried: %t", handlerGroup(mode), t, t.retried())
			}
		}
	}
	return nil
}

func count(yes bool) int {
	if yes {
		return 1
	}
	return 0
}

// awaitFinished waits for checkFinished while the clients or the brokers catch up.
func (b *siteBank) awaitFinished(ctx context.Context, site *torture, transfers []transfer) error {
	var problem error
	err := site.await(ctx, recoverLimit, "the bank to catch up", func() bool {
		all, err := readBooks(ctx, b.c, bankOutput, bankTimeouts, bankReceipts)
		if problem = cmp.Or(err, all.checkFinished(transfers)); problem != nil {
			time.Sleep(200 * time.Millisecond)
		}
		return problem == nil || b.err() != nil
	})
	return cmp.Or(b.err(), problem, err)
}

// awaitNoTxn waits for the markers, which follow the response to a commit.
func awaitNoTxn(ctx context.Context, site *torture) error {
	return site.await(ctx, recoverLimit, "the end of all transactions", func() bool {
		open, err := site.admin.ListTxns(ctx, true)
		return err == nil && len(open) == 0
	})
}

// finish stops the clients and does their remaining work.
func (b *siteBank) finish(ctx context.Context, site *torture) error {
	b.stop()
	rest := client.Range{To: client.End()}
	err := cmp.Or(b.err(), b.work(ctx, 0, rest), awaitNoTxn(ctx, site))
	for _, mode := range handlerModes {
		err = cmp.Or(err, b.handle(ctx, mode, rest))
	}
	for id := range b.unconfirmed.Range {
		err = cmp.Or(err, b.cancelTimeout(ctx, id.(string)))
	}
	all, unread := readBooks(ctx, b.c, bankInput)
	if err = cmp.Or(err, unread, awaitNoTxn(ctx, site), b.awaitFinished(ctx, site, all.transfers(bankInput))); err != nil {
		return err
	}
	return site.await(ctx, recoverLimit, "every delayed record to be delivered or cancelled", func() bool {
		pending, err := site.admin.ListDelays(ctx, "", 1)
		return err == nil && len(pending.Records) == 0
	})
}

// audit follows finish.
func (b *siteBank) audit(ctx context.Context) (bankReport, error) {
	all, err := readBooks(ctx, b.c, bankInput, bankOutput, bankTimers, bankTimeouts, bankReceipts)
	for _, mode := range handlerModes {
		for letter, unread := range b.c.DeadLetters(ctx, handlerGroup(mode)) {
			if unread != nil {
				return bankReport{}, unread
			}
			all.add(handlerGroup(mode), transferOf(letter.Key), "")
		}
	}
	r, wrong := all.report()
	r.Lost = int(b.fed.Load()) - r.Transfers
	return r, cmp.Or(err, wrong)
}

// report expects each group's dead letters under the group's name.
func (all books) report() (r bankReport, err error) {
	transfers := all.transfers(bankInput)
	r.Transfers, r.Expected = len(transfers), bankAccounts*openingBalance
	r.Total, err = all.checkWhole()
	for _, t := range transfers {
		r.Fired += len(all[bankTimeouts][t])
		r.Cancelled += count(len(all[bankTimeouts][t]) == 0)
		r.Retried += count(t.retried() && !t.poisoned())
		for _, mode := range handlerModes {
			letters := len(all[handlerGroup(mode)][t])
			r.DeadLetters += letters
			if err == nil && letters != count(t.poisoned()) {
				err = fmt.Errorf("transfer %d has %d dead letters in group %s", t, letters, handlerGroup(mode))
			}
		}
	}
	return r, cmp.Or(err, all.checkFinished(transfers))
}
