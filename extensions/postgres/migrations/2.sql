-- Schema 2 of starlings-postgres. It divides `step_queue` into two functions, which a dispatcher runs at the same time.
-- Both find the rows that they have locked by `ctid`, which saves a lookup in the index. A row that has changed since the
-- statement began is then passed over, like one that is locked.

-- Deletes the jobs of attempts that have succeeded, and returns those that are still running: cron jobs, and locked ones.
-- The queue's head is read in the snapshot of the deletion instead of being locked. That is enough to keep a dispatcher that was
-- replaced from deleting a job that has been added again with the same id.
create function starlings.delete_done_jobs(_queue text, _head_prefix bytea, _ids bytea[], _attempts bigint[])
returns setof bytea language plpgsql
set lock_timeout = '2s' set enable_seqscan = off set enable_bitmapscan = off set plan_cache_mode = force_generic_plan
set jit = off as $$
declare
  count bigint;
begin
  delete from starlings.jobs where ctid = any (array(
    select job.ctid from unnest(_ids, _attempts) done (id, attempt), lateral (
      select ctid from starlings.jobs where id = done.id and attempt = done.attempt and worker is not null and schedule is null
      for update skip locked
    ) job
    where exists (
      select from starlings.queues where name = _queue and substring(head for length(_head_prefix)) = _head_prefix)));
  get diagnostics count = row_count;
  if count < cardinality(_ids) then
    perform starlings.await_replication();
    return query select id from starlings.jobs
    where id = any (_ids) and attempt = _attempts[array_position(_ids, id)] and worker is not null;
  end if;
end $$;

-- Commits a step. Returns the jobs that it has claimed, and those whose outcomes it could not record.
-- It waits for no job's row, so a program's open transaction cannot stall the queue.
-- `_after` has the new head for no claim, for one claim, and so on, as far as they differ.
create function starlings.commit_step(
  _queue text, _before bytea, _after bytea[], _outcomes text,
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
    where ctid = any (array(
      select ctid from starlings.jobs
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

update starlings.meta set version = 2;
