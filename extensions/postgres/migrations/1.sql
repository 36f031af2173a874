-- Schema 1 of starlings-postgres. Released migrations never change, and a function that changes gets a new name.
-- Keys are bytea, because the keys of a program may contain NUL. Times of jobs are microseconds since 1970.

do $$ begin
  -- "if not exists" would need the right to create schemas even if an administrator has created this one.
  if not exists (select from pg_namespace where nspname = 'starlings') then
    create schema starlings;
  end if;
end $$;

create table starlings.meta (
  store_id text primary key,
  version integer not null,
  -- The lowest schema version of a build that may use this schema.
  oldest_client integer not null,
  -- The latest epoch of the fencing tokens.
  epoch bigint not null
);

create function starlings.micros() returns bigint language sql volatile as $$
  select (extract(epoch from clock_timestamp()) * 1000000)::bigint
$$;

-- Makes a transaction that writes nothing wait for the synchronous standbys. What it has read may be a commit that they lack.
create function starlings.await_replication() returns void language sql as $$
  select from starlings.meta for key share
$$;

-- A commit that waits for an absent standby keeps its process even after its client has given up. A cancel request would end
-- the wait too, but can crash PgBouncer 1.18.
create function starlings.end_abandoned_commits() returns void language sql as $$
  select count(pg_terminate_backend(pid)) from pg_stat_activity
  where wait_event = 'SyncRep' and usename = session_user and datname = current_database()
    and application_name = current_setting('application_name') and query like '%starlings.%'
    and query_start < clock_timestamp() - interval '4.5s'
$$;

-- A deadline keeps a request that arrives late from undoing what its sender has done since it gave up.
create function starlings.require_before(_deadline bigint) returns void language plpgsql as $$
begin
  if starlings.micros() > _deadline then
    raise exception 'the request has arrived too late' using errcode = 'SL004';
  end if;
end $$;

-- Changes when the server restarts, is replaced by a standby, or is restored from a dump.
create function starlings.server_run() returns text language sql stable as $$
  select extract(epoch from pg_postmaster_start_time()) || '/' || 'starlings.meta'::regclass::oid
$$;

-- Ends a program's transaction if it is idle for this long, unless it already has a shorter limit.
create function starlings.limit_idle_time(_millis bigint) returns void language plpgsql as $$
begin
  if current_setting('idle_in_transaction_session_timeout')::interval not between '1ms' and _millis * interval '1ms' then
    perform set_config('idle_in_transaction_session_timeout', least(_millis, 2147483647)::text, true);
  end if;
end $$;

-- A connection pooler can pass a connection on to a standby, whose rows are stale.
create function starlings.require_primary() returns void language plpgsql as $$
begin
  if pg_is_in_recovery() then
    raise exception 'the server is a read-only standby' using errcode = 'read_only_sql_transaction';
  end if;
end $$;

---------------------------------------------------------------------------------------------------------------- discovery

create unlogged table starlings.nodes (
  cluster bytea,
  name text,
  address text not null,
  expires timestamptz not null,
  primary key (cluster, name)
);

create function starlings.meet(_cluster bytea, _name text, _address text) returns setof starlings.nodes
language plpgsql set lock_timeout = '2s' as $$
begin
  if _address is not null then
    insert into starlings.nodes values (_cluster, _name, _address, clock_timestamp() + '30s')
    on conflict (cluster, name) do update set address = excluded.address, expires = excluded.expires;
  end if;
  delete from starlings.nodes where (cluster, name) in (
    select cluster, name from starlings.nodes where expires < clock_timestamp() for update skip locked);
  return query select * from starlings.nodes where cluster = _cluster and name <> _name;
end $$;

-------------------------------------------------------------------------------------------------------------------- locks

-- Locks need no log, because every start of the server ends them all.
create unlogged table starlings.boot (
  server_run text not null,
  epoch bigint not null,
  no_grants_before timestamptz not null
);

create unlogged table starlings.sessions (
  id bigint primary key,
  node text not null,
  expires timestamptz not null
);

-- A row whose session does not exist is free.
create unlogged table starlings.locks (
  space smallint, -- 0 for a lock, 1 for a strong name
  key bytea,
  session bigint not null,
  claim bigint not null,
  holder bytea not null,
  key_count integer not null, -- of the claim
  primary key (space, key)
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 1000);
create index on starlings.locks (session, claim);

create sequence starlings.tokens;

-- After a restart, a failover or a restore, grants may have been lost. Their holders give them up within 8 s.
create function starlings.current_boot() returns starlings.boot language plpgsql as $$
declare
  latest starlings.boot;
begin
  for attempt in 1..2 loop
    select * into latest from starlings.boot where server_run = starlings.server_run();
    if found then
      return latest;
    end if;
    perform from starlings.meta for no key update;
  end loop;
  update starlings.meta set epoch = greatest(epoch + 1, starlings.micros()) returning epoch into latest.epoch;
  delete from starlings.sessions;
  delete from starlings.boot;
  insert into starlings.boot
  values (starlings.server_run(), latest.epoch, clock_timestamp() + '11s')
  returning * into latest;
  return latest;
end $$;

-- Skips the rows that a program's transaction has passed to `holds`.
create function starlings.delete_free_locks() returns void language sql as $$
  delete from starlings.locks where (space, key) in (
    select space, key from starlings.locks where session not in (select id from starlings.sessions)
    for update skip locked)
$$;

create function starlings.renew(
  _session bigint, _is_new boolean, _node text, _claims bigint[], _next_claim bigint, out is_alive boolean, out boot_epoch bigint
) language plpgsql set lock_timeout = '2s' as $$
begin
  boot_epoch := (starlings.current_boot()).epoch;
  is_alive := false;
  if _is_new then
    insert into starlings.sessions values (_session, _node, clock_timestamp() + '11s');
  else
    update starlings.sessions set expires = clock_timestamp() + '11s' where id = _session;
    if not found then
      return;
    end if;
  end if;
  delete from starlings.locks where (space, key) in (
    select space, key from starlings.locks where session = _session and claim = any (array(
      select claim from starlings.locks where session = _session and claim < _next_claim
      except select unnest(_claims)))
    for update skip locked);
  delete from starlings.sessions where id in (
    select id from starlings.sessions where expires < clock_timestamp() for update skip locked);
  if found or _is_new then
    perform starlings.delete_free_locks();
  end if;
  is_alive := true;
end $$;

create function starlings.end_session(_session bigint) returns void language plpgsql set lock_timeout = '2s' as $$
begin
  delete from starlings.sessions where id = _session;
  perform starlings.delete_free_locks();
end $$;

-- The outcome is 'granted', 'taken', 'paused' or 'no session'. The keys must be sorted, so that claims cannot deadlock.
create function starlings.acquire(
  _session bigint, _claim bigint, _space smallint, _keys bytea[], _holder bytea,
  out outcome text, out token_epoch bigint, out token_version bigint, out taken starlings.locks
) language plpgsql set lock_timeout = '200ms' set enable_seqscan = off set jit = off as $$
declare
  latest starlings.boot := starlings.current_boot();
  wanted bytea;
begin
  if clock_timestamp() < latest.no_grants_before then
    outcome := 'paused';
    return;
  end if;
  if not exists (select from starlings.sessions where id = _session) then
    outcome := 'no session';
    return;
  end if;
  foreach wanted in array _keys loop
    loop
      insert into starlings.locks values (_space, wanted, _session, _claim, _holder, cardinality(_keys)) on conflict do nothing;
      exit when found;
      select * into taken from starlings.locks where space = _space and key = wanted;
      continue when not found;
      delete from starlings.sessions where id = taken.session and expires < clock_timestamp();
      if exists (select from starlings.sessions where id = taken.session) then
        delete from starlings.locks where session = _session and claim = _claim;
        outcome := 'taken';
        return;
      end if;
      delete from starlings.locks where space = _space and key = wanted and session = taken.session;
    end loop;
  end loop;
  -- Drawn only now, since a caller that had stalled after drawing it would get a lower token than an earlier holder.
  token_version := nextval('starlings.tokens');
  token_epoch := latest.epoch;
  outcome := 'granted';
end $$;

create function starlings.release(_session bigint, _claim bigint) returns void
language plpgsql set lock_timeout = '200ms' set enable_seqscan = off set jit = off as $$
begin
  delete from starlings.locks where session = _session and claim = _claim;
end $$;

create view starlings.held_keys as
  select locks.* from starlings.locks join starlings.sessions on sessions.id = locks.session
  where sessions.expires > clock_timestamp();

-- For the program's own transactions. The argument is a session and a claim, with a slash between them.
create function starlings.holds(_lock text) returns void language plpgsql as $$
declare
  has_all_keys boolean;
begin
  -- A holder that is paused must not keep its successor waiting for ever.
  perform starlings.limit_idle_time(8000);
  select count(*) = max(key_count) into has_all_keys from (
    select key_count from starlings.locks
    where session = split_part(_lock, '/', 1)::bigint and claim = split_part(_lock, '/', 2)::bigint for share
  ) held;
  if has_all_keys is not true then
    raise exception 'the lock is no longer held' using errcode = 'SL001';
  end if;
end $$;

--------------------------------------------------------------------------------------------------------------------- jobs

create table starlings.queues (
  name text collate "C" primary key,
  head bytea, -- names the dispatcher
  requests bigint not null default 0,
  is_paused boolean not null default false
);

create table starlings.jobs (
  id bytea primary key,
  queue text collate "C" not null,
  function text collate "C" not null,
  state smallint not null default 0, -- 0 waiting, 1 running, 2 dead
  priority smallint not null, -- 0 low, 1 normal, 2 high
  due bigint not null,
  is_delayed boolean not null,
  attempt bigint not null default 0,
  failures bigint not null default 0,
  runs bigint not null default 0,
  worker bytea, -- set exactly while the job is running
  decision smallint, -- 1 finished, 2 cancelled
  error bytea,
  key bytea,
  has_key boolean not null,
  schedule text,
  zone text,
  timeout_ms bigint not null,
  failures_max bigint not null,
  revision bigint not null default 0, -- rises with each update
  form bigint not null,
  args bytea not null
) with (autovacuum_vacuum_scale_factor = 0, autovacuum_vacuum_threshold = 5000, autovacuum_vacuum_cost_delay = 0);
create index on starlings.jobs (queue, function, priority, due, id) where state = 0;
create index on starlings.jobs (queue, state, due) where state <> 0;
create index on starlings.jobs (queue) where decision = 2;
create unique index on starlings.jobs (queue, key) where has_key;

-- Updates a cron job in place, so that its runs do not overlap. With the same schedule, it keeps its due time.
create function starlings.redeclare_job(_old starlings.jobs, _new starlings.jobs, _job jsonb) returns void
language plpgsql as $$
begin
  if (_old.schedule, _old.zone) is distinct from (_new.schedule, _new.zone) or _old.due > (_job->>'latest_due')::bigint then
    if _old.state = 0 then
      update starlings.jobs set due = _new.due, is_delayed = true, failures = 0 where id = _old.id;
    else
      update starlings.jobs set due = (_job->>'created_at')::bigint where id = _old.id;
    end if;
  end if;
  update starlings.jobs set
    function = _new.function, priority = _new.priority, schedule = _new.schedule, zone = _new.zone,
    timeout_ms = _new.timeout_ms, failures_max = _new.failures_max, form = _new.form, args = _new.args,
    revision = revision + 1
  where id = _old.id;
end $$;

create function starlings.add_job(_queue text, _job jsonb) returns bytea language plpgsql as $$
declare
  added starlings.jobs := row(
    decode(_job->>'id', 'hex'), _queue, _job->>'function', 0, (_job->>'priority')::smallint, (_job->>'due')::bigint,
    (_job->>'is_delayed')::boolean, 0, 0, 0, null, null, null, decode(_job->>'key', 'hex'), _job->>'key' is not null,
    _job->>'schedule', _job->>'zone', (_job->>'timeout_ms')::bigint, (_job->>'failures_max')::bigint, 0,
    (_job->>'form')::bigint, decode(_job->>'args', 'hex'));
  other starlings.jobs;
begin
  if not added.is_delayed then
    added.due := least(added.due, starlings.micros());
  end if;
  loop
    insert into starlings.jobs values (added.*) on conflict do nothing;
    if found then
      return added.id;
    end if;
    perform starlings.await_replication();
    select * into other from starlings.jobs where id = added.id;
    if other.decision = 2 then
      raise exception 'the job was cancelled, and its attempt is being stopped' using errcode = 'SL002';
    elsif found then
      return added.id;
    end if;
    if not (_job->>'replaces')::boolean then
      select * into other from starlings.jobs where queue = _queue and key = added.key and has_key;
      if found then
        return other.id;
      end if;
      continue;
    end if;
    select * into other from starlings.jobs where queue = _queue and key = added.key and has_key for update;
    continue when not found;
    if added.schedule is not null then
      perform starlings.redeclare_job(other, added, _job);
      return other.id;
    elsif other.state = 0 then
      delete from starlings.jobs where id = other.id;
    else
      update starlings.jobs set has_key = false, revision = revision + 1 where id = other.id;
    end if;
  end loop;
end $$;

create function starlings.cancel_job(_queue text, _id bytea, _key bytea) returns boolean language plpgsql as $$
declare
  job starlings.jobs;
begin
  if _id is not null then
    select * into job from starlings.jobs where id = _id for update;
  else
    loop
      select * into job from starlings.jobs where queue = _queue and key = _key and has_key for update;
      -- A job that this statement waited for may have been replaced.
      exit when found or not exists (select from starlings.jobs where queue = _queue and key = _key and has_key);
    end loop;
  end if;
  if job.queue is distinct from _queue or job.decision = 2 or (job.decision = 1 and job.schedule is null) then
    return false;
  elsif job.state = 1 then
    update starlings.jobs set decision = 2, has_key = false, revision = revision + 1 where id = job.id;
  else
    delete from starlings.jobs where id = job.id;
  end if;
  return true;
end $$;

create function starlings.retry_job(_queue text, _id bytea) returns boolean language plpgsql as $$
begin
  update starlings.jobs set
    failures = case when state = 2 then 0 else failures end,
    state = 0, due = least(due, starlings.micros()), is_delayed = false, revision = revision + 1
  where id = _id and queue = _queue and worker is null;
  if not found then
    return false;
  end if;
  begin
    update starlings.jobs set has_key = true where id = _id and key is not null and not has_key;
  exception when unique_violation then
    -- Another job has the key by now, so this one continues without it.
    update starlings.jobs set key = null, schedule = null, zone = null where id = _id;
  end;
  return true;
end $$;

-- Applies one change, which is a JSON object. Returns the id of the job for an addition, and otherwise 'done' or 'nothing'.
create function starlings.change_queue(_change text) returns text language plpgsql set enable_seqscan = off set jit = off as $$
declare
  change jsonb := _change::jsonb;
  _queue text := change->>'queue';
  _id bytea := decode(change->>'id', 'hex');
  is_done boolean := true;
  attempt_millis bigint;
begin
  case change->>'change'
  when 'add' then
    return encode(starlings.add_job(_queue, change), 'hex');
  when 'cancel' then
    is_done := starlings.cancel_job(_queue, _id, decode(change->>'key', 'hex'));
  when 'retry' then
    is_done := starlings.retry_job(_queue, _id);
  when 'finish' then
    update starlings.jobs set decision = 1, has_key = has_key and schedule is not null, revision = revision + 1
    where id = _id and attempt = (change->>'attempt')::bigint and worker is not null and decision is null
    returning timeout_ms into attempt_millis;
    if not found then
      raise exception 'the job has been finished, cancelled or given to another worker' using errcode = 'SL002';
    end if;
    -- A worker that has vanished must not keep the job from being retried.
    perform starlings.limit_idle_time(attempt_millis);
  when 'pause' then
    insert into starlings.queues (name, is_paused) values (_queue, (change->>'is_paused')::boolean)
    on conflict (name) do update set is_paused = excluded.is_paused;
  end case;
  if not is_done then
    perform starlings.await_replication();
  end if;
  return case when is_done then 'done' else 'nothing' end;
end $$;

create function starlings.change_queue_before(_change text, _deadline bigint) returns text
language plpgsql set lock_timeout = '50ms' as $$
declare
  result text := starlings.change_queue(_change);
begin
  perform starlings.require_before(_deadline);
  return result;
end $$;

-- Returns those of the first due jobs of each lane that other transactions have locked.
create function starlings.locked_jobs(_queue text, _functions text[], _priorities smallint[]) returns bytea[]
language plpgsql set lock_timeout = '2s' as $$
declare
  clock bigint := starlings.micros();
  first_jobs bytea[] := array(
    select job.id from (select distinct * from unnest(_functions, _priorities)) lane (function, priority), lateral (
      select id from starlings.jobs
      where state = 0 and queue = _queue and function = lane.function collate "C" and priority = lane.priority and due <= clock
      order by due, id limit 1024
    ) job);
begin
  return array(
    select unnest(first_jobs)
    except select id from (select id from starlings.jobs where id = any (first_jobs) for update skip locked) free);
end $$;

-- Returns the running jobs, unless the head has changed.
create function starlings.take_queue_over(_queue text, _before bytea, _after bytea) returns setof starlings.jobs
language plpgsql set lock_timeout = '2s' as $$
begin
  insert into starlings.queues (name) values (_queue) on conflict do nothing;
  update starlings.queues set head = _after where name = _queue and head is not distinct from _before;
  if not found then
    raise exception 'the queue has another dispatcher' using errcode = 'SL003';
  end if;
  return query select * from starlings.jobs where queue = _queue and state = 1;
end $$;

-- Reads what a dispatcher needs for a step. The arrays that begin with "ready" describe the first due jobs.
create function starlings.look_at_queue(
  _queue text, _functions text[], _counts integer[], _ignored bytea[], _succeeded bytea[], _dead_micros bigint,
  out clock bigint, out server_run text, out queue_row starlings.queues, out has_expired boolean, out cancelled bytea[], out cron_jobs bytea[],
  out ready_functions bigint[], out ready_priorities smallint[], out ready_dues bigint[], out ready_ids bytea[],
  out ready_sizes integer[]
) language plpgsql
set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan set jit = off
set lock_timeout = '2s' as $$
begin
  perform starlings.require_primary();
  clock := starlings.micros();
  server_run := starlings.server_run();
  select * into queue_row from starlings.queues where name = _queue;
  has_expired := exists (select from starlings.jobs where queue = _queue and state = 2 and due < clock - _dead_micros);
  cancelled := array(select id from starlings.jobs where queue = _queue and decision = 2);
  cron_jobs := array(select id from starlings.jobs where id = any (_succeeded) and schedule is not null);
  select array_agg(wanted.number), array_agg(job.priority), array_agg(job.due), array_agg(job.id), array_agg(job.size)
  into ready_functions, ready_priorities, ready_dues, ready_ids, ready_sizes
  from unnest(_functions, _counts) with ordinality wanted (function, count, number),
    unnest('{2, 1, 0}'::smallint[]) lane (priority),
    lateral (
      select priority, due, id, octet_length(args) size from starlings.jobs
      where state = 0 and queue = _queue and function = wanted.function collate "C" and priority = lane.priority and due <= clock
        and id <> all (_ignored)
      order by due, id limit wanted.count
    ) job;
end $$;

-- Commits a step. Returns the jobs that it has claimed, and those whose outcomes it could not record.
-- It waits for no job's row, so a program's open transaction cannot stall the queue.
-- `_after` has the new head for no claim, for one claim, and so on, as far as they differ.
create function starlings.step_queue(
  _queue text, _before bytea, _after bytea[],
  _done_ids bytea[], _done_attempts bigint[], _outcomes text,
  _functions text[], _priorities smallint[], _workers bytea[], _counts integer[],
  _dead_max integer, _dead_micros bigint
) returns setof starlings.jobs language plpgsql
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  clock bigint := starlings.micros();
  is_paused_now boolean;
  count bigint;
  claim_count integer := 0;
  new_head bytea;
  outcome record;
  lane record;
begin
  select is_paused into is_paused_now from starlings.queues where name = _queue and head = _before for no key update;
  if not found then
    raise exception 'the queue has another dispatcher' using errcode = 'SL003';
  end if;

  delete from starlings.jobs where id = any (array(
    select job.id from unnest(_done_ids, _done_attempts) done (id, attempt), lateral (
      select id from starlings.jobs where id = done.id and attempt = done.attempt and worker is not null
      for update skip locked
    ) job));
  get diagnostics count = row_count;
  if count < cardinality(_done_ids) then
    return query select * from starlings.jobs
    where id = any (_done_ids) and attempt = _done_attempts[array_position(_done_ids, id)] and worker is not null;
  end if;

  for outcome in select decode(it.id, 'hex') job, it.* from jsonb_to_recordset(_outcomes::jsonb) it (
    id text, revision bigint, state smallint, due bigint, is_delayed boolean, failures bigint, runs bigint, error text
  ) loop
    perform from starlings.jobs where id = outcome.job and revision = outcome.revision for update skip locked;
    if not found then
      return query select * from starlings.jobs where id = outcome.job;
    elsif outcome.state is null then
      delete from starlings.jobs where id = outcome.job;
    else
      update starlings.jobs set
        state = outcome.state, due = outcome.due, is_delayed = outcome.is_delayed, failures = outcome.failures,
        runs = outcome.runs, error = decode(outcome.error, 'hex'), worker = null, decision = null,
        has_key = has_key and outcome.state = 0, revision = revision + 1
      where id = outcome.job;
    end if;
  end loop;

  if _dead_max is not null then
    delete from starlings.jobs where id = any (array(
      select id from starlings.jobs where worker is null and state + 0 = 2 and id = any (array(
        (select id from starlings.jobs where queue = _queue and state = 2 order by due desc offset _dead_max limit 1024)
        union all
        (select id from starlings.jobs where queue = _queue and state = 2 and due < clock - _dead_micros limit 1024)))
      for update skip locked));
  end if;

  for lane in
    select * from unnest(_functions, _priorities, _workers, _counts) it (function, priority, worker, count)
    where not is_paused_now
  loop
    return query update starlings.jobs set
      state = 1, worker = lane.worker, attempt = (attempt + 1) % 4294967296, revision = revision + 1,
      due = case when schedule is null then due else greatest(due, clock) end
    where id = any (array(
      select id from starlings.jobs
      where state = 0 and queue = _queue and function = lane.function collate "C" and priority = lane.priority and due <= clock
      order by due, id limit lane.count for update skip locked))
    returning *;
    get diagnostics count = row_count;
    claim_count := claim_count + count;
  end loop;

  new_head := _after[least(claim_count + 1, cardinality(_after))];
  if new_head <> _before then
    update starlings.queues set head = new_head where name = _queue;
  end if;
end $$;

-------------------------------------------------------------------------------------------------------------- saved state

create table starlings.states (
  kind bytea, -- empty for a singleton
  key bytea,
  owner bigint not null,
  number bigint not null, -- of the owner's last write
  form bigint,
  value bytea,
  primary key (kind, key)
) with (fillfactor = 80);

create function starlings.load_state(_kind bytea, _key bytea) returns setof starlings.states
language plpgsql set lock_timeout = '2s' as $$
begin
  perform starlings.require_primary();
  return query select * from starlings.states where kind = _kind and key = _key;
end $$;

create function starlings.take_state_over(_kind bytea, _key bytea, _before bigint, _after bigint) returns setof starlings.states
language plpgsql set lock_timeout = '200ms' as $$
begin
  if _before is null then
    insert into starlings.states values (_kind, _key, _after, 0) on conflict do nothing;
  else
    update starlings.states set owner = _after, number = 0 where kind = _kind and key = _key and owner = _before;
  end if;
  return query select * from starlings.states where kind = _kind and key = _key;
end $$;

-- The change is 'save', 'keep', 'remove' or 'remove if empty'. Returns the owner that it has found.
create function starlings.write_state(
  _kind bytea, _key bytea, _owner bigint, _number bigint, _change text, _form bigint, _value bytea,
  _job_changes text[], _deadline bigint
) returns bigint language plpgsql set lock_timeout = '200ms' as $$
declare
  job_change text;
begin
  if _change in ('save', 'keep') then
    update starlings.states set number = _number, form = coalesce(_form, form), value = coalesce(_value, value)
    where kind = _kind and key = _key and owner = _owner and number < _number;
  else
    delete from starlings.states
    where kind = _kind and key = _key and owner = _owner and number < _number and (_change = 'remove' or value is null);
  end if;
  if not found then
    perform starlings.await_replication();
    return (select owner from starlings.states where kind = _kind and key = _key);
  end if;
  foreach job_change in array _job_changes loop
    perform starlings.change_queue(job_change);
    perform starlings.require_before(_deadline);
  end loop;
  return _owner;
end $$;

create function starlings.owners(_kinds bytea[], _keys bytea[]) returns bigint[]
language plpgsql set lock_timeout = '2s' as $$
begin
  perform starlings.require_primary();
  return array(
    select (select owner from starlings.states where kind = wanted.kind and key = wanted.key)
    from unnest(_kinds, _keys) with ordinality wanted (kind, key, number) order by wanted.number);
end $$;

-- Stops after about 4 MiB.
create function starlings.list_states(_kind bytea, _from bytea, _to bytea, _count bigint) returns setof starlings.states
language plpgsql set lock_timeout = '2s' as $$
declare
  state starlings.states;
  bytes bigint := 0;
begin
  perform starlings.require_primary();
  -- No UTF-8 text contains the byte 255.
  for state in
    select * from starlings.states
    where kind = _kind and key >= _from and key < coalesce(_to, decode('ff', 'hex')) and value is not null
    order by key limit _count
  loop
    return next state;
    bytes := bytes + octet_length(state.value);
    exit when bytes > 4194304;
  end loop;
end $$;

insert into starlings.meta values (gen_random_uuid(), 1, 1, starlings.micros());
-- Nobody can hold a lock of a new schema, so it grants at once.
insert into starlings.boot
select starlings.server_run(), epoch, clock_timestamp() from starlings.meta;
