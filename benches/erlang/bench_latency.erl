%% Single operations of Mnesia, `pg`, `global` and a supervisor on three nodes.
%% The client reads requests from its input, and answers each with a line of times in nanoseconds.
-module(bench_latency).
-behaviour(supervisor).
-export([run/1, start_services/0, probe/0, start_remote_child/1]).
-export([init/1]).

-define(SERVER, 'server@localhost').
-define(SERVERS, [?SERVER, 'server2@localhost']).
-define(VALUE, <<1:(64 * 8)>>).

run(SettlingMs) ->
    [true = net_kernel:connect_node(Server) || Server <- ?SERVERS],
    Nodes = [node() | ?SERVERS],
    [ok = erpc:call(Node, ?MODULE, start_services, []) || Node <- Nodes],
    ok = global:sync(),
    {ok, [_, _]} = mnesia:change_config(extra_db_nodes, ?SERVERS),
    {atomic, ok} = mnesia:create_table(entry, [{ram_copies, Nodes}]),

    Probe = spawn(?SERVER, ?MODULE, probe, []),
    timer:sleep(SettlingMs),
    answer_requests(Probe).

start_services() ->
    ok = logger:set_primary_config(level, none),
    {ok, _} = pg:start(pg),
    mnesia:start().

answer_requests(Probe) ->
    case io:read("") of
        {ok, {Operation, PauseMs, Repeats}} ->
            prepare(Operation),
            Times = [time(Operation, PauseMs, Probe) || _ <- lists:seq(1, Repeats)],
            io:format("~s~n", [lists:join(" ", [integer_to_list(Time) || Time <- Times])]),
            answer_requests(Probe);
        eof ->
            halt(0)
    end.

prepare(restart) ->
    {ok, _} = supervisor:start_link(?MODULE, self()),
    receive {born, Child} -> put(child, Child) end;
prepare(_) ->
    ok.

time(Operation, PauseMs, Probe) ->
    Key = erlang:unique_integer(),
    Member = spawn(timer, sleep, [infinity]),
    PauseMs > 0 andalso timer:sleep(PauseMs),
    Start = erlang:monotonic_time(nanosecond),
    perform(Operation, Key, Member, Probe),
    erlang:monotonic_time(nanosecond) - Start.

perform(call, _, _, Probe) ->
    ?SERVER = gen_server:call(Probe, home);
perform(write_visible, Key, _, Probe) ->
    ok = mnesia:dirty_write({entry, Key, ?VALUE}),
    ask_until_true(Probe, {has_entry, Key});
perform(write_confirmed, Key, _, _) ->
    ok = mnesia:sync_dirty(fun() -> mnesia:write({entry, Key, ?VALUE}) end);
perform(checkpoint, _, _, _) ->
    {atomic, ok} = mnesia:sync_transaction(fun() -> mnesia:write({entry, state, ?VALUE}) end);
perform(join, Key, Member, Probe) ->
    ok = pg:join(Key, Member),
    ask_until_true(Probe, {has_members, Key});
perform(name, Key, Member, _) ->
    %% It returns once every node has the name.
    yes = global:register_name(Key, Member);
perform(spawn, _, _, _) ->
    spawn(?SERVER, ?MODULE, probe, []);
perform(restart, _, _, _) ->
    exit(get(child), kill),
    receive {born, Child} -> put(child, Child) end,
    ?SERVER = gen_server:call(get(child), home).

ask_until_true(Probe, Question) ->
    gen_server:call(Probe, Question) orelse ask_until_true(Probe, Question).

%% Answers what its node knows.
probe() ->
    receive {'$gen_call', From, Question} -> gen_server:reply(From, answer(Question)) end,
    probe().

answer(home) -> node();
answer({has_entry, Key}) -> mnesia:dirty_read(entry, Key) =/= [];
answer({has_members, Group}) -> pg:get_members(Group) =/= [].

init(Told) ->
    Spec = #{id => remote, start => {?MODULE, start_remote_child, [Told]}},
    {ok, {#{intensity => 1000000, period => 1}, [Spec]}}.

start_remote_child(Told) ->
    {ok, spawn_link(?SERVER, fun() -> Told ! {born, self()}, probe() end)}.
