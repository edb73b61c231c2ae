package synod

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"
	"sync"
	"time"
)

// sessionTimeout applies to the session that counts the writes of a client.
const sessionTimeout = time.Minute

// sessions numbers writes, so that a retry counts once. It starts a new session when one has ended, or might have.
type sessions struct {
	timeout time.Duration

	mu      sync.Mutex
	current *session
	used    time.Time // The start of the last write.
	minTime uint64    // For the UUID of the next session.
}

type session struct {
	id           []byte
	last         uint64
	acknowledged uint64              // All writes up to this number have ended.
	ended        map[uint64]struct{} // Later writes that have ended.
}

// ticket identifies one write.
type ticket struct {
	session                *session
	sequence, acknowledged uint64
}

func (s *sessions) begin(now time.Time) ticket {
	s.mu.Lock()
	defer s.mu.Unlock()
	idle := now.Sub(s.used)
	if s.used = now; s.current == nil || idle > s.timeout/2 {
		s.current = &session{id: newUUID(s.minTime), ended: map[uint64]struct{}{}}
	}
	s.current.last++
	return ticket{s.current, s.current.last, s.current.acknowledged}
}

// end records that a write will not be sent again.
func (s *sessions) end(t ticket) {
	s.mu.Lock()
	defer s.mu.Unlock()
	session := t.session
	if t.sequence != session.acknowledged+1 {
		session.ended[t.sequence] = struct{}{}
		return
	}
	for ended := true; ended; _, ended = session.ended[session.acknowledged+1] {
		session.acknowledged++
		delete(session.ended, session.acknowledged)
	}
}

// replace makes later writes use a new session, because a partition has ended that of the ticket.
func (s *sessions) replace(t ticket, minTime uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.minTime = max(s.minTime, minTime)
	if s.current == t.session {
		s.current = nil
	}
}

// id returns the UUID of the current session, or nil before its first write.
func (s *sessions) id() []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.current == nil {
		return nil
	}
	return s.current.id
}

// header returns the ticket as the metadata of a unary call.
func (t ticket) header(timeout time.Duration) []string {
	id := t.session.id
	return []string{
		"synod-session", fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]),
		"synod-sequence", strconv.FormatUint(t.sequence, 10),
		"synod-acknowledged", strconv.FormatUint(t.acknowledged, 10),
		"synod-session-timeout-ms", strconv.FormatUint(millis(timeout), 10),
	}
}

// newUUID returns a UUID of version 7 whose time is at least minTime.
func newUUID(minTime uint64) []byte {
	id := make([]byte, 16)
	binary.BigEndian.PutUint64(id, max(uint64(time.Now().UnixMilli()), minTime)<<16)
	rand.Read(id[6:])
	id[6] = id[6]&0x0f | 0x70
	id[8] = id[8]&0x3f | 0x80
	return id
}
