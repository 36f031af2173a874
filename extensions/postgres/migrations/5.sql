-- Schema 5 of starlings-postgres. No build needs it to start.

-- The names of the job's arguments. Null if an older build has added the job.
alter table starlings.jobs add column parameters text;

-- As in schema 1, except that it stores the names.
create or replace function starlings.add_job(_queue text, _job jsonb) returns bytea language plpgsql as $$
declare
  added starlings.jobs := row(
    decode(_job->>'id', 'hex'), _queue, _job->>'function', 0, (_job->>'priority')::smallint, (_job->>'due')::bigint,
    (_job->>'is_delayed')::boolean, 0, 0, 0, null, null, null, decode(_job->>'key', 'hex'), _job->>'key' is not null,
    _job->>'schedule', _job->>'zone', (_job->>'timeout_ms')::bigint, (_job->>'failures_max')::bigint, 0,
    (_job->>'form')::bigint, decode(_job->>'args', 'hex'), null, _job->>'parameters');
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

-- As in schema 1, except that a run which may have begun is dropped together with its number, and that it stores the names.
create or replace function starlings.redeclare_job(_old starlings.jobs, _new starlings.jobs, _job jsonb) returns void
language plpgsql as $$
begin
  if (_old.schedule, _old.zone) is distinct from (_new.schedule, _new.zone) or _old.due > (_job->>'latest_due')::bigint then
    if _old.state = 0 then
      update starlings.jobs set
        due = _new.due, is_delayed = true, failures = 0,
        runs = (runs + (error is not null or not is_delayed)::integer) % 4294967296
      where id = _old.id;
    else
      update starlings.jobs set due = (_job->>'created_at')::bigint where id = _old.id;
    end if;
  end if;
  update starlings.jobs set
    function = _new.function, priority = _new.priority, schedule = _new.schedule, zone = _new.zone,
    timeout_ms = _new.timeout_ms, failures_max = _new.failures_max, form = _new.form, args = _new.args,
    parameters = _new.parameters, revision = revision + 1
  where id = _old.id;
end $$;

-- As in schema 4, except that it refuses a job whose coalescing key another job has taken.
create or replace function starlings.retry_job(_queue text, _id bytea) returns boolean language plpgsql as $$
declare
  _key bytea;
begin
  select key into _key from starlings.jobs where id = _id and queue = _queue and worker is null for update;
  if not found then
    return false;
  end if;
  begin
    update starlings.jobs set has_key = true where id = _id and key is not null and not has_key;
  exception when unique_violation then
    -- The variant `Unique`, a length of one or two bytes, and the prefix of a coalescing key.
    if get_byte(_key, 0) = 0 and position(decode('00636f616c6573636500', 'hex') in _key) = 3 + get_byte(_key, 1) / 128 then
      return false;
    end if;
    -- Another job has the key by now, so this one continues without it.
    update starlings.jobs set key = null, schedule = null, zone = null where id = _id;
  end;
  update starlings.jobs set
    failures = case when state = 2 then 0 else failures end,
    due = case when state = 2 then starlings.micros() else least(due, starlings.micros()) end,
    state = 0, is_delayed = false, revision = revision + 1
  where id = _id;
  return true;
end $$;

update starlings.meta set version = 5;
