"""Generated from erl/*.erl by scripts/embed_erlang.py (`make docs`). Do not edit."""

APPLIED_INDEX = r"""
Applied = fun({_, Node} = Replica) ->
    case lists:member(Node, [node() | nodes()]) andalso (catch ra:local_query(Replica, fun erlang:is_map/1, 1000)) of
        {ok, {{Index, _}, _}, _} -> Index;
        _ -> -1 end end
"""

COUNT_MESSAGES = r"""
[begin
    {ok, Ready, _} = rabbit_amqqueue:stat(Queue),
    [{_, State}, {_, All}] = rabbit_amqqueue:info(Queue, [state, messages]),
    Count = lists:max([0 | [Number || Number <- [Ready, All], is_integer(Number)]]),
    io:format("queue ~s ~w ~b~n", [base64:encode(VHost), State, Count])
 end || VHost <- rabbit_vhost:list_names(), Queue <- rabbit_amqqueue:list(VHost), amqqueue:get_exclusive_owner(Queue) =:= none],
done
"""

EVALUATE_SETTINGS = r"""
[Plugins, Advanced | Files] = init:get_plain_arguments(),
logger:update_formatter_config(default, #{template => [msg, "\n"], legacy_header => false}),
logger:update_handler_config(default, #{filter_default => log, filters => []}),
Context = #{os_type => os:type(), plugins_path => Plugins},
Text = fun(Value) -> unicode:characters_to_binary(Value) end,
Listener = fun({Address, Port}) when is_tuple(Address) -> [Text(inet:ntoa(Address)), Port];
              ({auto, Port}) -> [<<"::">>, Port];
              ({Address, Port}) -> [Text(Address), Port];
              ({Address, Port, _Family}) -> [Text(Address), Port];
              (Port) -> [<<"::">>, Port] end,
Status = try
    Config = rabbit_prelaunch_conf:generate_config_from_cuttlefish_files(
        Context, Files, case Advanced of "none" -> undefined; _ -> Advanced end),
    Get = fun(App, Key, Default) -> proplists:get_value(Key, proplists:get_value(App, Config, []), Default) end,
    % The schema of 3.10 accepts any text here.
    [throw({disk_free_limit, unknown_unit, Limit}) || Limit <- [Get(rabbit, disk_free_limit, 0)], is_list(Limit),
        element(1, rabbit_resource_monitor_misc:parse_information_unit(Limit)) =/= ok],
    Listeners = fun(Key) -> case Get(rabbit, Key, null) of null -> null; Found -> lists:map(Listener, Found) end end,
    io:format("~n~s~n", [rabbit_json:encode(#{
        tcp => Listeners(tcp_listeners),
        ssl => Listeners(ssl_listeners),
        ssl_options => Get(rabbit, ssl_options, []) =/= [],
        consumer_timeout => Get(rabbit, consumer_timeout, null),
        metrics_port => proplists:get_value(port, Get(rabbitmq_prometheus, tcp_config, []), 15692),
        raft_directory => Text(Get(ra, data_dir, ""))})]),
    0
catch _:Reason -> io:format("~P~n", [Reason, 12]), 1 end,
logger_std_h:filesync(default),
halt(Status)
"""

EXCHANGE_CREATORS = r"""
[case rabbit_exchange:lookup(rabbit_misc:r(VHost, exchange, Name)) of
    {ok, X} -> [0 | binary_to_list(maps:get(user, element(tuple_size(X), X), <<>>))]; _ -> [0] end
 || {VHost, Name} <- Keys]
"""

NODE_SUMMARY = r"""
Nodes = fun(New, Old) ->
    apply(rabbit_nodes, case erlang:function_exported(rabbit_nodes, New, 0) of true -> New; false -> Old end, []) end,
Summary = fun() ->
    Queues = rabbit_amqqueue:list(),
    Quorum = [Queue || Queue <- Queues, amqqueue:get_type(Queue) =:= rabbit_quorum_queue],
    Replicas = fun(Queue) -> maps:get(nodes, amqqueue:get_type_state(Queue), []) end,
    Running = Nodes(list_running, all_running),
    IsAtRisk = fun(Members) -> 2 * (length(Members -- Running) + 1) >= length(Members) end,
    #{
    version => list_to_binary(rabbit_misc:version()),
    members => Nodes(list_members, all),
    running => Running,
    led => length(rabbit_amqqueue:list_local_leaders()),
    queues => length(Queues),
    replica_counts => [length(Replicas(Queue)) || Queue <- Quorum],
    at_risk => length([Queue || Queue <- Quorum, IsAtRisk(Replicas(Queue))]),
    stopped_replicas => length([Queue || Queue <- Quorum, lists:member(node(), Replicas(Queue)),
                                {Server, _} <- [amqqueue:get_pid(Queue)], whereis(Server) =:= undefined]),
    stalled => persistent_term:get(celery_platform_stalled, 0),
    memory => case vm_memory_monitor:get_memory_use(ratio) of Ratio when is_number(Ratio) -> Ratio; _ -> 1 end,
    alarms => lists:usort([Resource || {{resource_limit, Resource, _}, _} <- rabbit_alarm:get_alarms()])} end,
io:format("~s~n", [rabbit_json:encode(case rabbit:is_running() of true -> Summary(); false -> #{} end)])
"""

PURGE_QUEUES = r"""
[{ok, _} = rabbit_amqqueue:purge(Queue)
 || Queue <- rabbit_amqqueue:list(VHost), re:run(element(4, amqqueue:get_name(Queue)), Pattern) =/= nomatch]
"""

QUEUE_CREATORS = r"""
[case rabbit_amqqueue:lookup(rabbit_misc:r(VHost, queue, Name)) of
    {ok, Queue} -> [0 | binary_to_list(maps:get(user, amqqueue:get_options(Queue), <<>>))]; _ -> [0] end
 || {VHost, Name} <- Keys]
"""

QUEUE_LEADERS = r"""
[begin
    {Server, _} = amqqueue:get_pid(Queue),
    {resource, _, _, Name} = amqqueue:get_name(Queue),
    Online = [Node || Node <- maps:get(nodes, amqqueue:get_type_state(Queue)), Applied({Server, Node}) >= 0],
    Leader = case catch ra:members({Server, hd(Online)}, 1000) of {ok, _, {_, Found}} -> atom_to_list(Found); _ -> null end,
    [[0 | binary_to_list(VHost)], [0 | binary_to_list(Name)], Leader, [atom_to_list(Node) || Node <- Online]]
    end || VHost <- VHosts, Queue <- rabbit_amqqueue:list(VHost), amqqueue:get_type(Queue) =:= rabbit_quorum_queue]
"""

QUEUE_STATES = r"""
[case rabbit_amqqueue:lookup(rabbit_misc:r(VHost, queue, Name)) of
    {ok, Queue} ->
        try
            [{_, Messages}, {_, Consumers}, {_, State}] = rabbit_amqqueue:info(Queue, [messages, consumers, state]),
            [Consumers, atom_to_list(State), Messages + element(2, rabbit_amqqueue:stat(Queue)) =:= 0]
        catch _:_ -> [0, "down", false] end;
    _ -> null end
 || {VHost, Name} <- Keys]
"""

REMOVE_BINDINGS = r"""
[[rabbit_binding:remove(Binding, User)
  || {binding, {_, _, _, Source}, Key, {_, _, Kind, Name}, Arguments} = Binding <- rabbit_binding:list(VHost),
     {Source, Key, atom_to_binary(Kind), Name, Arguments =/= []} =:= {WantedSource, WantedKey, WantedKind, WantedName, Json =/= <<"{}">>}]
 || {VHost, WantedSource, WantedKey, WantedKind, WantedName, Json} <- Keys]
"""

REMOVE_EXCHANGES = r"""
[rabbit_exchange:delete(rabbit_misc:r(VHost, exchange, Name), false, User)
 || {VHost, Name} <- Keys]
"""

REMOVE_QUEUES = r"""
[case rabbit_amqqueue:lookup(rabbit_misc:r(VHost, queue, Name)) of
    {ok, Queue} -> case rabbit_amqqueue:stat(Queue) of {ok, 0, _} -> rabbit_amqqueue:delete(Queue, false, false, User); _ -> full end;
    _ -> gone end
 || {VHost, Name} <- Keys]
"""

SURVEY_TASKS = r"""
Print = fun(Tag, Fields) -> io:format("~s~s~n", [Tag, [[" .", base64:encode(Field)] || Field <- Fields]]) end,
Text = fun(Value) when is_binary(Value) -> Value; (_) -> <<>> end,
Open = fun
    (Message) when element(1, Message) =:= basic_message -> {element(3, Message), element(4, Message)};
    (Message) -> {mc:routing_keys(Message), mc:protocol_state(mc:prepare(read, mc:convert(mc_amqpl, Message)))} end,
Read = fun(Queue, VHost, Name, Position) ->
    case ra:aux_command(amqqueue:get_pid(Queue), {peek, Position}) of
        {ok, {_, Message}} ->
            {[Key | _], Encoded} = Open(Message),
            Content = rabbit_binary_parser:ensure_content_decoded(Encoded),
            Properties = element(3, Content),
            Headers = case element(4, Properties) of undefined -> []; Table -> Table end,
            Header = fun(Wanted) -> case lists:keyfind(Wanted, 1, Headers) of {_, _, Value} -> Text(Value); _ -> <<>> end end,
            Body = iolist_to_binary(lists:reverse(element(6, Content))),
            Size = case lists:member(Name, DeadLetters) of true -> LetterBytes; false -> TaskBytes end,
            Print("message", [VHost, Name, Key, Header(<<"task">>), Header(<<"compression">>), Header(<<"x-last-death-queue">>),
                              Header(<<"x-first-death-queue">>), Text(element(2, Properties)),
                              binary:part(Body, 0, min(Size, byte_size(Body)))]);
        {error, no_message_at_pos} -> Print("gone", [VHost, Name])
    end end,
IsWanted = fun(VHost) ->
    case OnlyVHost of <<>> -> rabbit_policy:lookup(VHost, Mark) =/= not_found; _ -> VHost =:= OnlyVHost end end,
IsOwn = fun(VHost, Name) ->
    lists:member(Name, DeadLetters ++ Queues) orelse re:run(Name, QueuePattern) =/= nomatch
    orelse element(1, rabbit_exchange:lookup(rabbit_misc:r(VHost, exchange, <<ExchangePrefix/binary, Name/binary>>))) =:= ok end,
%% Due messages that RabbitMQ has yet to forward are neither ready nor readable.
Unforwarded = fun(Queue) ->
    case catch ra:local_query(amqqueue:get_pid(Queue), fun rabbit_fifo:overview/1) of
        {ok, {_, #{num_discarded := Waiting, num_discard_checked_out := Taken}}, _} -> Waiting + Taken;
        _ -> 0 end end,
[begin
    {ok, Ready, _} = rabbit_amqqueue:stat(Queue),
    [{_, State}, {_, Held}] = rabbit_amqqueue:info(Queue, [state, messages_unacknowledged]),
    Counts = [integer_to_binary(if is_integer(Count) -> Count; true -> 0 end) || Count <- [Ready + Unforwarded(Queue), Held]],
    Print("queue", [VHost, Name, atom_to_binary(State) | Counts]),
    [Read(Queue, VHost, Name, Position) || Position <- lists:seq(min(Ready, MostRead), 1, -1)]
 end || VHost <- rabbit_vhost:list_names(), IsWanted(VHost), Queue <- rabbit_amqqueue:list(VHost),
        Name <- [element(4, amqqueue:get_name(Queue))], amqqueue:get_type(Queue) =:= rabbit_quorum_queue, IsOwn(VHost, Name)],
done
"""

TRANSFER_LEADERS = r"""
CaughtUp = fun Wait(_, _, 0) -> false;
    Wait(Replica, Index, Tries) -> Applied(Replica) >= Index orelse (timer:sleep(50) =:= ok andalso Wait(Replica, Index, Tries - 1)) end,
    [catch begin
        {ok, Queue} = rabbit_amqqueue:lookup(rabbit_misc:r(VHost, queue, Name)),
        {Server, _} = amqqueue:get_pid(Queue),
        Target = {Server, binary_to_atom(Node)},
        {ok, _, Leader} = ra:members(Target, 1000),
        Index = Applied(Leader),
        Index >= 0 andalso CaughtUp(Target, Index, 10) andalso ra:transfer_leadership(Leader, Target)
    end || {VHost, Name, Node} <- Moves]
"""

VOLATILE_QUEUES = r"""
lists:sublist([unicode:characters_to_list([VHost, "/", Name]) || Queue <- rabbit_amqqueue:list(),
    amqqueue:get_type(Queue) =:= rabbit_classic_queue, amqqueue:get_exclusive_owner(Queue) =:= none, not amqqueue:is_auto_delete(Queue),
    {_, VHost, _, Name} <- [amqqueue:get_name(Queue)],
    [{_, All}, {_, Persistent}] <- [rabbit_amqqueue:info(Queue, [messages, messages_persistent])],
    is_integer(All), All > case amqqueue:is_durable(Queue) of true -> Persistent; false -> 0 end], 10)
"""
