%% Prints a line `queue` for each task queue, and a line `message` for each message that was read. Fields are in base64.
%% The last message is read first, because consumers move the others towards the front. Before 3.13, a message is a basic_message record.
%% OnlyVHost: the vhost to read, or <<>> for all vhosts that have the policy Mark.
%% Queues, QueuePattern, ExchangePrefix: a queue is read if it is listed, if its name matches, or if an exchange is named after it.
%% DeadLetters: the queues of dead letters. MostRead: messages per queue. TaskBytes, LetterBytes: bytes of each body.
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
done.
