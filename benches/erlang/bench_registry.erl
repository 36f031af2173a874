%% Groups and names of three nodes: `pg` and `global`.
-module(bench_registry).
-export([run/2, start_pg/0, has_members/1, join/1, worker/0]).

-define(SERVERS, ['server@localhost', 'server2@localhost']).
-define(GROUP, workers).
-define(CALLERS, 64).
-define(READS, 1000000).

run(Bench, Count) ->
    [true = net_kernel:connect_node(Server) || Server <- ?SERVERS],
    start_pg(),
    [ok = erpc:call(Server, ?MODULE, start_pg, []) || Server <- ?SERVERS],
    ok = global:sync(),
    measure(Bench, Count).

%% Outlives the call that starts it.
start_pg() ->
    {ok, Pid} = pg:start(pg),
    true = is_pid(Pid),
    ok.

measure(group_join, Count) ->
    Workers = workers(Count),
    Start = bench:now_us(),
    [ok = pg:join(?GROUP, Worker) || Worker <- Workers],
    all_see(Count),
    bench:rate(Count, Start);
measure(group_members, Count) ->
    ok = pg:join(?GROUP, workers(Count)),
    Last = spawn(?MODULE, worker, []),
    Joins = spawn(fun() -> joins(Last) end),
    Start = bench:now_us(),
    reads(?READS div max(1, Count div 1000), fun() -> pg:get_members(?GROUP) end),
    Rate = bench:rate(?READS div max(1, Count div 1000), Start),
    exit(Joins, kill),
    Rate;
measure(group_cast, Count) ->
    Each = Count div 3,
    ok = pg:join(?GROUP, workers(Each)),
    [ok = erpc:call(Server, ?MODULE, join, [Each]) || Server <- ?SERVERS],
    all_see(3 * Each),
    ok = has_members(3 * Each),
    Start = bench:now_us(),
    Members = pg:get_members(?GROUP),
    [Member ! hit || Member <- Members],
    [Member ! {self(), has_been_hit} || Member <- Members],
    [receive {Member, true} -> ok end || Member <- Members],
    bench:rate(3 * Each, Start);
measure(name_register, Count) ->
    %% A process has one name at most that it may register without a warning: each has its own.
    Named = lists:zip(lists:seq(1, Count), workers(Count)),
    Start = bench:now_us(),
    [yes = global:register_name({name, Number}, Worker) || {Number, Worker} <- Named],
    bench:rate(Count, Start);
measure(name_claim_64, Count) ->
    Each = max(1, Count div ?CALLERS),
    Shares = [workers(Each) || _ <- lists:seq(1, ?CALLERS)],
    Claim = fun(Workers) -> [yes = global:register_name({name, Worker}, Worker) || Worker <- Workers] end,
    Start = bench:now_us(),
    Callers = [spawn_monitor(fun() -> Claim(Workers) end) || Workers <- Shares],
    [receive {'DOWN', Monitor, process, _, Reason} -> normal = Reason end || {_, Monitor} <- Callers],
    bench:rate(Each * ?CALLERS, Start);
measure(name_whereis, Count) ->
    Named = lists:zip(lists:seq(1, Count), workers(Count)),
    [yes = global:register_name({name, Number}, Worker) || {Number, Worker} <- Named],
    Start = bench:now_us(),
    reads(?READS, fun() -> true = is_pid(global:whereis_name({name, Count})) end),
    bench:rate(?READS, Start).

workers(Count) ->
    [spawn(?MODULE, worker, []) || _ <- lists:seq(1, Count)].

worker() ->
    receive
        hit ->
            worker();
        {From, has_been_hit} ->
            From ! {self(), true},
            worker()
    end.

%% On another node.
join(Count) ->
    pg:join(?GROUP, workers(Count)).

all_see(Count) ->
    [ok = erpc:call(Server, ?MODULE, has_members, [Count], infinity) || Server <- ?SERVERS].

has_members(Count) ->
    case length(pg:get_members(?GROUP)) of
        Count -> ok;
        _ -> timer:sleep(1), has_members(Count)
    end.

joins(Last) ->
    ok = pg:join(?GROUP, Last),
    ok = pg:leave(?GROUP, Last),
    timer:sleep(1),
    joins(Last).

reads(0, _) ->
    ok;
reads(N, Read) ->
    Read(),
    reads(N - 1, Read).
